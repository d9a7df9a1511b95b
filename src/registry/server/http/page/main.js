// Which part of the page is shown: `#` the network, `#/NAME` a name.
import { follow } from "./live.js";
import { Card } from "./name.js";
import { Network } from "./network.js";
import { search } from "./search.js";
import { ascii, plain } from "./words.js";

const main = document.getElementById("main");
const network = new Network();
let state;
/** The name that is shown, if one is. */
let card;

const named = () => {
  const [, name] = location.hash.match(/^#\/(.+)$/) ?? [];
  try {
    return name ? ascii(decodeURIComponent(name)) : null;
  } catch {
    return name;
  }
};

/** Shows what the address says, as it is now. */
function route() {
  const name = named();
  document.title = name ? `${plain(name)} · Torrens` : "Torrens";
  if (card?.name !== name) card = name && new Card(name);
  const view = card ?? network;
  if (!view.element.isConnected) main.replaceChildren(view.element);
  view.refresh(state);
}

window.addEventListener("hashchange", () => {
  route();
  scrollTo(0, 0);
  main.querySelector("h1")?.focus({ preventScroll: true });
});

follow((next) => {
  state = { ...next, body: { ...next.body, fingerprint: next.full_fingerprint, postQuantum: next.post_quantum_fingerprint } };
  network.show(next);
  route();
}, (since, refusal) => network.lost(since, refusal));

search(document.querySelector(".search"), (name) => {
  location.hash = `#/${encodeURIComponent(plain(name))}`;
});
route();
