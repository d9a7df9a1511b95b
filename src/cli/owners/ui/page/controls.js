// Buttons and form fields.
import { el, say } from "./page/dom.js";
import { upper } from "./page/words.js";

export function button(text, action, attributes = {}) {
  const element = el("button", { type: "button", ...attributes }, text);
  // The second click of a double click could land on a button that the first one revealed.
  element.addEventListener("click", (event) => event.detail <= 1 && action());
  return element;
}

export const primary = (text, action) => button(text, action, { class: "primary" });
export const submit = (text) => el("button.primary", { type: "submit" }, text);
export const actions = (...buttons) => el("div.actions", null, ...buttons);
export const problem = () => el("p.problem", { role: "alert" });

function mark(control, error = "") {
  control.ariaInvalid = error ? "true" : null;
  say(control.nextElementSibling, upper(error));
}

/** `tag` is `input`, `textarea` or `select`. Spell checkers can send the text to a server. */
export function field(tag, name, label, hint, attributes = {}, ...children) {
  const [id, errorId, hintId] = [`field-${name}`, `error-${name}`, `hint-${name}`];
  const control = el(tag, { id, name, "aria-describedby": `${errorId} ${hintId}`, autocomplete: "off", autocapitalize: "none", spellcheck: "false", ...attributes }, ...children);
  control.addEventListener("input", () => mark(control));
  return el("div.field", null, el("label", { for: id }, label), control, el("p.error", { id: errorId }), el("p.about", { id: hintId }, hint));
}

/** `labels` maps each value to its text. */
export const options = (labels, selected) => Object.entries(labels).map(([value, label]) => el("option", { value, selected: value === selected }, label));

/** Shows each error beside the field of that name, and clears the others. Returns the first invalid control. */
export function markErrors(form, errors) {
  for (const control of form.querySelectorAll(".field > [name]")) mark(control, errors[control.name]);
  return form.querySelector("[aria-invalid]");
}

export const checkbox = (name, label, attributes = {}) => el("label.choice", null, el("input", { type: "checkbox", name, ...attributes }), label);

/** A field's trimmed text, or undefined if it is empty. */
export const optional = (data, name) => data.get(name)?.trim() || undefined;

export function onSubmit(form, action) {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    action(new FormData(form));
  });
  return form;
}
