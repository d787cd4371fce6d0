/** Creates elements. Text is never interpreted as HTML anywhere on the page. */

import { Problem } from "./documents.js";
import { set } from "./state.js";

/**
 * An element with these properties and children. `class`, `for`, `role` and names with a hyphen are set as attributes.
 * Names that begin with "on" are event listeners.
 */
export function h(tag, properties = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (value === undefined || value === null) continue;
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value);
    else if (name === "style") for (const [key, each] of Object.entries(value)) made.style.setProperty(key, each);
    else if (/-|^(class|for|role)$/.test(name)) made.setAttribute(name, value);
    else made[name] = value;
  }
  made.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
  return made;
}

/** Shows why something is missing. Only unexpected errors are also logged to the console. */
export function notShown(error) {
  if (!(error instanceof Problem)) console.error(error);
  return h("p", { class: "problem", role: "alert" }, `Not shown: ${error.message}`);
}

/** A name that wraps after its underscores, rather than within a word. */
export function breakable(name) {
  return h("span", {}, name.split(/(?<=_)/).flatMap((part) => [part, h("wbr")]));
}

/** A drop-down list with its label. `options` are pairs of value and text. */
export function choice(label, options, value, onchange) {
  const select = h("select", { onchange: () => onchange(select.value) });
  select.append(...options.map(([each, text]) => h("option", { value: each, selected: each === value }, text)));
  return h("label", {}, `${label} `, select);
}

/** A table. Cells are text or elements. `numeric` columns are aligned as numbers. */
export function table(head, rows, numeric = []) {
  const kind = (place) => (numeric.includes(place) ? "number" : undefined);
  return h(
    "div",
    { class: "wide", tabIndex: 0, role: "region", "aria-label": head.filter((each) => typeof each === "string").join(", ") },
    h(
      "table",
      {},
      h("thead", {}, h("tr", {}, head.map((each, place) => h("th", { class: kind(place), scope: "col" }, each)))),
      h("tbody", {}, rows.map((row) => h("tr", {}, row.map((each, place) => h("td", { class: kind(place) }, each))))),
    ),
  );
}

/** A number formatted for readers. */
export function number(value, digits = 3) {
  return value === null || value === undefined ? "–" : value.toFixed(digits);
}

/** A share in percent. It rounds ties to the even digit, as the terminal does: 0.0625 is "6.2%". */
export function percent(share) {
  if (share === null || share === undefined) return "–";
  const tenths = Number((1000 * share).toFixed(8)); // without the error of binary fractions
  const isTie = Math.abs(tenths % 1) === 0.5;
  return `${number((isTie ? 2 * Math.round(tenths / 2) : Math.round(tenths)) / 10, 1)}%`;
}

/** A run's result: an accuracy in percent, or a score as it is. `measure` is "accuracy" or "score". */
export function formatResult(value, measure) {
  if (measure === "accuracy" || value === null || value === undefined) return percent(value);
  return number(value, Math.abs(value) >= 10 ? 2 : 3);
}

/** ``1:05`` for 65 seconds, ``2:03:00`` for hours. */
export function duration(seconds) {
  const all = Math.max(0, Math.round(seconds));
  const parts = [Math.floor(all / 3600), Math.floor(all / 60) % 60, all % 60];
  const told = parts[0] ? parts : parts.slice(1);
  return told.map((part, place) => (place ? String(part).padStart(2, "0") : part)).join(":");
}

const HIDDEN = "\u0000";
let names = []; // with backticks, which are text in them

/** Notes names that users have chosen, so that no part of one becomes a command. */
export function keepAsText(all) {
  const escaped = (name) => name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  names = all.filter((name) => name?.includes("`")).map((name) => new RegExp(escaped(name), "gi"));
}

/** Splits a sentence at minrl's own backticks. Every second part was between two. */
export function backticked(sentence) {
  const masked = names.reduce((text, name) => text.replace(name, (found) => found.replaceAll("`", HIDDEN)), sentence);
  return masked.split("`").map((part) => part.replaceAll(HIDDEN, "`"));
}

/** A sentence in which text in backticks is shown as a command that can be copied. */
export function prose(sentence) {
  const part = (text, at) => (at % 2 ? h("span", {}, h("code", {}, text), copyButton("copy", () => text)) : text);
  return h("span", {}, backticked(sentence).map(part));
}

/** A command on its own line, which can be copied. */
export function command(text) {
  return h("p", { class: "command" }, h("code", {}, text), copyButton("copy", () => text));
}

/** A link to a view or to a part of one, which keeps the other settings of the address. */
export function viewLink(view, text) {
  return h("a", { href: `#view=${view}`, "data-view": view, onclick: (event) => { event.preventDefault(); set({ view }); } }, text);
}

/** Copies what the function `text` returns, and confirms it. */
export function copyButton(label, text) {
  const describe = ({ target }) => { target.title = text(); };
  return h("button", { type: "button", class: "quiet", onmouseenter: describe, onfocus: describe, onclick: () => copy(text()) }, label);
}

const CONFIRMATION_MS = 3000;

async function copy(text) {
  await navigator.clipboard.writeText(text);
  const confirmation = h("p", {}, "copied");
  document.getElementById("said").replaceChildren(confirmation);
  setTimeout(() => confirmation.remove(), CONFIRMATION_MS);
}
