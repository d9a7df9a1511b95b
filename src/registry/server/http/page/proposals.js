// Pending and recently closed proposals.
import { get } from "./api.js";
import { review } from "./commands.js";
import { el } from "./dom.js";
import { List, local } from "./list.js";
import { time } from "./words.js";

/** Without a filter. The reply lists pending proposals first. */
const CLOSED_SHOWN = 3;

async function source(wanted, from, filter) {
  const all = (await get("/v1/proposals")).filter(wanted);
  const shown = filter ? all : all.slice(0, all.filter(({ due }) => due !== null).length + CLOSED_SHOWN);
  return local(() => shown, ({ id, summary, status }) => `${id} ${summary} ${status}`)(from, filter);
}

export const proposals = (wanted = () => true) => new List("proposals", (from, filter) => source(wanted, from, filter), (items) => el("div.proposals", null, items.map(entry)), { empty: "None pending." });

function entry({ id, summary, status, since, due, approvals }) {
  const state = [status, due === null ? " " : " until ", time(due ?? since), ` · approved by replicas: ${approvals.join(", ") || "none"}`];
  const lines = el("div");
  const element = el("details", null, el("summary", null, summary, el("span.about", null, ...state)), lines, review(id));
  element.addEventListener("toggle", async () => {
    if (!element.open) return;
    const { details, preview } = (await get(`/v1/proposals/${id}`).catch((error) => ({ details: [error.message] }))) ?? { details: [] };
    lines.replaceChildren(el("pre", null, (preview?.diff.length ? preview.diff : details).join("\n")), ...(preview?.consequences ?? []).map((text) => el("p", null, text)));
  });
  return element;
}
