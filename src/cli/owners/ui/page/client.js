// @ts-check
// Requests to the program that serves the page.

/**
 * @typedef {{request: {summary: string, fields: string[][]}, access: object | null, records: object | null}} Subject
 * @typedef {{step: "review", id: number, subject: Subject, warnings: string[]}} Review
 * @typedef {{step: "done", status: "succeeded" | "failed" | "unconfirmed", text: string, json: any, warnings: string[]}} Done
 * @typedef {{file: string, id: string, checksummed: string}} Key
 */

/** Unlike a cookie, session storage is private to this port, and to this tab. */
const STORED_CODE = "access-code";

export const session = { keys: /** @type {Key[]} */ ([]), labels: /** @type {Record<string, string>} */ ({}), zones: [""], fingerprint: "", certificates: "" };

/** @param {string} code */
export async function unlock(code) {
  sessionStorage.setItem(STORED_CODE, code.toLowerCase().replace(/[^\da-z]/g, ""));
  Object.assign(session, await query({ kind: "session" }));
}

export const storedCode = () => sessionStorage.getItem(STORED_CODE);

/**
 * @param {object} request
 * @returns {Promise<Review | Done>}
 */
export async function call(request) {
  /** @type {Done} */
  const failed = { step: "done", status: "failed", text: "", json: null, warnings: [] };
  try {
    const reply = await fetch("/api", { method: "POST", credentials: "omit", headers: { Authorization: `Bearer ${storedCode()}` }, body: JSON.stringify(request) });
    return reply.ok ? await reply.json() : { ...failed, text: await reply.text() };
  } catch {
    return { ...failed, status: "unconfirmed", text: "The program is not responding. Start it again, and open the address that it prints." };
  }
}

/**
 * Throws a message for the user.
 * @param {object} query
 */
export async function query(query) {
  const step = /** @type {Done} */ (await call({ query }));
  if (step.status !== "succeeded") throw new Error(reason(step));
  return step.json;
}

/**
 * Why a step failed, without the prefix that a terminal shows.
 * @param {Done} step
 */
export const reason = ({ text }) => text.replace(/^refused[^:(]*\([\w-]+\): /, "").trim();
