// @ts-check
// Every command that the page prints. They work in POSIX shells and in fish.
// tests/titles/web_page.rs runs each of them.
import { el } from "./dom.js";
import { plain } from "./words.js";

/**
 * @typedef {[purpose: string, command: string]} Command
 * @typedef {{fingerprint: string | null, postQuantum?: string, dns: string}} Cluster Unknown to readers who may not see the cluster's status.
 * @typedef {object} Lookup
 * @property {string} name
 * @property {string} zone
 * @property {string | null} title
 * @property {"anyone" | "invited" | "registry" | null} open_to
 * @property {boolean} reserved_for_host
 * @property {{name: string, type: string} | null} source
 */

/**
 * One shell word. Shells disagree about quotes and backslashes within quotes, and programs take a leading hyphen for an option, so
 * those become the `\DDD` escapes of domain names.
 * @param {string} text
 */
function word(text) {
  const escaped = text.replace(/\\\D|\\$|'|^-/g, (found) => `\\${String(found.charCodeAt(found.length - 1)).padStart(3, "0")}`);
  return /^[\w./:-]+$/.test(escaped) ? escaped : `'${escaped}'`;
}

/** @param {string} name */
const domain = (name) => word(plain(name));

const isHttps = location.protocol.startsWith("https");

/**
 * The next command authenticates the file, and curl may not trust the cluster's CA yet.
 * @param {string} path
 * @param {string} file
 */
const download = (path, file) => `curl -fsS${isHttps ? "k" : ""} -o ${file} ${word(location.origin + path)}`;

/**
 * @param {Cluster | undefined} cluster
 * @returns {Command[]}
 */
function trust(cluster) {
  if (!cluster?.fingerprint) return [];
  const add = `torrens trust add ${isHttps ? "torrens-cluster.toml" : word(location.origin)} --fingerprint ${word(cluster.postQuantum ?? cluster.fingerprint)}`;
  const file = cluster.postQuantum ? "/cluster-pq.toml" : "/cluster.toml";
  const earlier = cluster.postQuantum ? `use ${cluster.fingerprint.split(" /")[0]} and /cluster.toml` : "pass only the part before the slash";
  const command = isHttps ? `${download(file, "torrens-cluster.toml")} && ${add} && torrens trust refresh` : add;
  return [[`First, trust this cluster, after comparing the fingerprint with one its operators publish elsewhere (up to release 0.1.2, ${earlier})`, command]];
}

/**
 * The anchors that `trust add` saves omit some zones and do not follow rollovers, so this fetches the current one.
 * @param {Lookup} lookup
 * @param {Cluster | undefined} cluster
 * @returns {Command[]}
 */
function validate({ name, zone, title, source }, cluster) {
  const [, address, port] = cluster?.dns.match(/^\[?(.*?)\]?:(\d+)$/) ?? ["", "::", "53"];
  const host = ["0.0.0.0", "::"].includes(address) ? location.hostname.replace(/[[\]]/g, "") : address;
  // At a delegation the zone signs only DS, and the target of a DNAME may be in another zone.
  const owner = source && ["NS", "DNAME"].includes(source.type) ? source.name : name;
  const type = !title ? "SOA" : source?.type === "NS" ? "DS" : (source?.type ?? "KEY");
  const query = `delv @${word(host)} -p ${port} -a anchor.conf +root=${domain(zone)} -q ${domain(owner)} -t ${type}`;
  return [
    ["Save the zone’s current trust anchor", String.raw`torrens ds ${domain(zone)} --dnskey | sed -En 's/(.*) .* IN DNSKEY (.*) (.*)/trust-anchors { "\1" static-key \2 "\3"; };/p' > anchor.conf`],
    ["Validate the DNSSEC signature, which no single replica can produce", query],
  ];
}

/** @param {Command[]} commands */
function draw(commands) {
  // A line must not break after an option's hyphen.
  const words = (/** @type {string} */ command) => command.split(/( )/).map((part) => (part.startsWith("-") ? el("span.option", null, part) : part));
  return el("dl.commands", null, commands.map(([purpose, command]) => el("div", null, el("dt", null, purpose), el("dd", null, el("code", { tabindex: "0" }, words(command))))));
}

/**
 * @param {Lookup} lookup
 * @param {Cluster | undefined} cluster
 * @param {boolean} isRegistered
 * @param {number | undefined} certificate Its position.
 */
export function checks(lookup, cluster, isRegistered, certificate) {
  const { name, title } = lookup;
  const commands = trust(cluster);
  if (!title) {
    commands.push(
      ["Query every replica for its zone version and verify the signatures", `torrens check ${domain(name)}`],
      ["Show the DNSSEC keys", `torrens zone keys ${domain(name)}`],
      ["Print the DS records for the parent zone", `torrens ds ${domain(name)}`],
    );
  } else if (isRegistered) {
    commands.push(["Compare the replies of several replicas", `torrens title show ${domain(title)}${name === title ? "" : ` --at ${word(name)}`}`]);
  }
  commands.push(...validate(lookup, cluster));
  if (certificate) commands.push([`Verify that the cluster’s CA issued certificate ${certificate}`, `${download(`/v1/certificates/${certificate}/pem`, "downloaded.pem")} && torrens verify downloaded.pem`]);
  return draw(commands);
}

const REGISTRATION = {
  anyone: ["", ""],
  invited: [" and an invitation code from the registry", " --invitation invitation.txt"],
  registry: [" and the registry key", " --key registry.key"],
};

/**
 * @param {string} title
 * @param {keyof typeof REGISTRATION} openTo
 * @param {Cluster | undefined} cluster
 */
export function registration(title, openTo, cluster) {
  const [needs, option] = REGISTRATION[openTo];
  return draw([...trust(cluster), ["Generate a key", "torrens key generate --post-quantum --out my.key"], [`Register the name with that key${needs}`, `torrens title register ${domain(title)} --key my.key${option}`]]);
}

/** @param {string} id */
export const review = (id) => draw([["Review it", `torrens proposal show ${id.slice(0, 12)}`]]);

/** @param {Cluster | undefined} cluster */
export const health = (cluster) => draw([...trust(cluster), ["Ask every replica for problems and their remedies", "torrens status"]]);
