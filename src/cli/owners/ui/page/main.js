// Asks for the access code, then shows the user's names at `#`, and one name at `#/NAME`.
import { session, storedCode, unlock } from "./client.js";
import { actions, field, onSubmit, problem, submit } from "./controls.js";
import { nameKeys } from "./keys.js";
import { NameView } from "./name.js";
import { NamesView } from "./names.js";
import { el, say } from "./page/dom.js";

const POLL_MS = 30_000;

const main = document.querySelector("main");
/** Updates the current view. */
let refresh;

function nameInAddress() {
  const name = location.hash.slice("#/".length);
  try {
    return decodeURIComponent(name);
  } catch {
    return name;
  }
}

/** Runs one update at a time. A call during an update causes another, because the first may have read older state. */
function refresher(view) {
  let [isRunning, isDue] = [false, false];
  return async () => {
    isDue = true;
    if (isRunning) return;
    view.element.ariaBusy = isRunning = true;
    while (isDue && view.element.isConnected) {
      isDue = false;
      say(view.problem, await view.update().then(() => "", (error) => `This view may be out of date.\n${error.message}`));
    }
    view.element.ariaBusy = isRunning = false;
  };
}

function route() {
  const name = nameInAddress();
  const view = name ? new NameView(name) : new NamesView();
  document.title = `${name || "My names"} · Torrens`;
  main.replaceChildren(view.element);
  scrollTo(0, 0);
  main.querySelector("h1").focus({ preventScroll: true });
  refresh = refresher(view);
  refresh();
}

function start() {
  nameKeys();
  say(document.getElementById("cluster"), `Cluster fingerprint ${session.fingerprint}`);
  const search = document.querySelector(".search");
  onSubmit(search, (data) => (location.hash = `#/${encodeURIComponent(data.get("query").trim())}`)).hidden = false;
  const poll = () => document.hidden || refresh();
  addEventListener("hashchange", route);
  addEventListener("changed", () => refresh());
  addEventListener("focus", poll);
  setInterval(poll, POLL_MS);
  route();
}

function askForCode() {
  const error = problem();
  const code = field("input", "code", "Access code", "It is in the terminal, below this page’s address. Enter it on no other page.", { required: true });
  const form = el("form.card.unlock", null, el("h1", null, "Unlock"), code, error, actions(submit("Unlock")));
  main.replaceChildren(onSubmit(form, (data) => unlock(data.get("code")).then(() => form.isConnected && start(), ({ message }) => say(error, message))));
  form.elements.code.focus();
}

if (storedCode()) unlock(storedCode()).then(start, askForCode);
else askForCode();
