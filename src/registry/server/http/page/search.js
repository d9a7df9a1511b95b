// Search as you type: a combobox with a list (WAI-ARIA, "Editable combobox with list autocomplete").
import { el } from "./dom.js";
import { ascii, broken } from "./words.js";

const PAUSE_MS = 90;

export function search(form, go) {
  const input = form.querySelector("input");
  const list = form.querySelector("ul");
  let names = [];
  let chosen = -1;
  let pause, asked;

  const close = () => {
    list.hidden = true;
    chosen = -1;
    input.setAttribute("aria-expanded", "false");
    input.removeAttribute("aria-activedescendant");
  };
  const choose = (at) => {
    chosen = (at + names.length + 1) % (names.length + 1);
    if (chosen === names.length) chosen = -1;
    [...list.children].forEach((option, at) => option.setAttribute("aria-selected", String(at === chosen)));
    if (chosen < 0) input.removeAttribute("aria-activedescendant");
    else input.setAttribute("aria-activedescendant", list.children[chosen].id);
    list.children[chosen]?.scrollIntoView({ block: "nearest" });
  };
  const leave = (name) => {
    close();
    asked?.abort();
    clearTimeout(pause);
    input.value = "";
    input.blur();
    go(name);
  };
  const ask = async () => {
    asked?.abort();
    asked = new AbortController();
    const text = input.value.trim();
    if (!text) return close();
    try {
      const answer = await fetch(`/v1/names?start=${encodeURIComponent(text)}`, { signal: asked.signal });
      names = answer.ok ? (await answer.json()).body : [];
    } catch {
      return;
    }
    chosen = -1;
    input.removeAttribute("aria-activedescendant");
    list.replaceChildren(...names.map((name, at) => {
      const option = el("li", { role: "option", id: `found-${at}`, "aria-selected": "false" }, ...broken(name));
      option.addEventListener("pointerdown", (event) => event.preventDefault());
      option.addEventListener("click", () => leave(name));
      return option;
    }));
    list.hidden = names.length === 0;
    input.setAttribute("aria-expanded", String(!list.hidden));
  };

  input.addEventListener("input", () => {
    clearTimeout(pause);
    pause = setTimeout(ask, PAUSE_MS);
  });
  input.addEventListener("keydown", (event) => {
    if (event.key === "ArrowDown" || event.key === "ArrowUp") {
      event.preventDefault();
      if (list.hidden) ask();
      else choose(event.key === "ArrowDown" ? chosen + 1 : chosen < 0 ? names.length - 1 : chosen - 1);
    } else if (event.key === "Escape") {
      if (list.hidden) input.value = "";
      close();
    }
  });
  input.addEventListener("blur", close);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const text = input.value.trim();
    // A single suggestion completes the text, but a host's title does not replace the host.
    if (chosen >= 0) leave(names[chosen]);
    else if (text) leave(names.length === 1 && names[0].startsWith(ascii(text).toLowerCase()) ? names[0] : text);
  });
  document.addEventListener("keydown", (event) => {
    const isTyping = event.target.matches("input, textarea, [contenteditable]");
    if (event.key === "/" && !isTyping && !event.ctrlKey && !event.metaKey && !event.altKey) {
      event.preventDefault();
      input.focus();
    }
  });
}
