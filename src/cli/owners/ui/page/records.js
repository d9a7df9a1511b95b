// The tasks that change records, and the export.
import { recordCount } from "./changes.js";
import { query } from "./client.js";
import { actions, checkbox, field } from "./controls.js";
import { Dialog, openTask } from "./dialog.js";
import { el } from "./page/dom.js";
import { plain } from "./page/words.js";
import { recordFields, recordOf, valuesOf } from "./record.js";

/** The program's limit on a request, less the growth from base64. */
const MAX_FILE_MIB = 11;

const outcome = (result) => ({ text: [`Your records are updated: ${recordCount(result)}.`, result.removed.length > 0 && " Resolvers can cache the removed ones until their TTL ends."] });
const open = (verb, target, fields, build) => openTask(verb, target, { fields, build, outcome });

export const addRecord = (target) => open("Add a record to", target, recordFields(target.name), (data) => ({ kind: "record", record: recordOf(data) }));

export function editRecord(target, line) {
  const values = valuesOf(line, target.name);
  if (!values) return pasteRecords(target, line);
  open("Edit a record of", target, recordFields(target.name, values), (data) => ({ kind: "record", record: recordOf(data), replaces: line }));
}

/** Adds records, in place of `replaced` if there is one. */
export function pasteRecords(target, replaced) {
  const hint = `As in a zone file. Names without a final dot are relative, and @ is ${plain(target.name)}.`;
  const records = field("textarea", "records", "Records", hint, { required: true, rows: 8, placeholder: "www 300 A 192.0.2.1" }, replaced);
  open(replaced ? "Edit a record of" : "Paste records into", target, [records], (data) => ({ kind: "edit", remove: replaced ? [replaced] : [], add: [data.get("records")] }));
}

export const removeRecord = (target, line) => open("Remove a record of", target, [], () => ({ kind: "edit", remove: [line], add: [] }));

export function undo(target) {
  const fields = [
    el("p", null, "Reverts the last change of records that was made on this machine. Repeat it to go further back."),
    checkbox("anyone", "Include changes made by another key, machine or tool (--force)"),
  ];
  open("Undo a change to", target, fields, (data) => ({ kind: "undo", by_anyone: data.has("anyone") }));
}

/** The program decodes the bytes, as it does for a file on the command line. */
function base64(file) {
  if (file.size > MAX_FILE_MIB * 2 ** 20) throw new Error(`The file exceeds ${MAX_FILE_MIB} MiB. Load it with torrens title set --file.`);
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.addEventListener("load", () => resolve(reader.result.split("base64,")[1] ?? ""));
    reader.addEventListener("error", () => reject(new Error("The file cannot be read. If it has changed, choose it again.")));
    reader.readAsDataURL(file);
  });
}

export function importZone(target) {
  const fields = [
    field("input", "file", "Zone file", "Your provider’s export in BIND format. Its records replace those with the same name and type. You see the changes first.", { type: "file", required: true }),
    checkbox("ttl", "Replace the provider’s “automatic” TTL, exported as 1 second, with 5 minutes", { checked: true }),
    checkbox("prune", "Also remove the records that are not in the file"),
    checkbox("access", "Let the file add and remove SSH login keys and ACME accounts, and restore withdrawn access"),
  ];
  open("Import records into", target, fields, async (data) => ({ kind: "import", file_base64: await base64(data.get("file")), prune: data.has("prune"), apply_access: data.has("access"), replace_ttl: data.has("ttl") }));
}

export async function exportZone({ name }) {
  try {
    const href = URL.createObjectURL(new Blob([(await query({ kind: "export", name })).zone_file], { type: "application/octet-stream" }));
    el("a", { href, download: `${plain(name)}.zone` }).click();
    URL.revokeObjectURL(href);
  } catch ({ message }) {
    const dialog = new Dialog(`Export ${plain(name)}`);
    dialog.show("The export failed.", el("p.problem", null, message), actions(dialog.closer()));
  }
}
