/** The list of variants, which also selects the variants that all views show. */

import { inkOf, markOf } from "./chart.js";
import { get } from "./documents.js";
import { breakable, h } from "./dom.js";
import { list, onChange, set } from "./state.js";

/** Hides the lines of hidden variants in all charts immediately. The charts are redrawn later, one by one. */
const veil = new CSSStyleSheet();
document.adoptedStyleSheets.push(veil);
onChange(() => veil.replaceSync(list("without").map((id) => `[class*=" trace${markOf(id)}"] { display: none; }`).join("\n")));

/** Highlights the variant that the user points at, and fades the others. */
const spot = new CSSStyleSheet();
document.adoptedStyleSheets.push(spot);
function pointAt(id) {
  const own = `[class*=" trace${markOf(id)}`;
  const others = `.scatterlayer:has([class*="__"]) .trace:not(${own}"])`;
  spot.replaceSync(id === null ? "" : `${others} { opacity: .2 !important; } ${others}[class*="__band"] { opacity: 0 !important; } ${own}band"] { opacity: .3 !important; }`);
}

/** The ids of the shown variants. */
export async function shownPoints() {
  const hidden = new Set(list("without"));
  const { points } = await get("overview");
  return new Map(points.filter((point) => !hidden.has(point.id)).map((point) => [point.id, point]));
}

/** The legend of all charts, with the variants that they draw. A click shows or hides one, and a double click shows only this one. */
export async function legend(isDrawn = () => true) {
  const { points } = await get("overview");
  const hidden = new Set(list("without"));
  const hide = (ids) => set({ without: ids.join("|") });
  const point = (id) => () => pointAt(id);
  pointAt(null);
  const turn = (id, shown) => hide([...list("without").filter((each) => each !== id), ...(shown ? [] : [id])]);
  return h(
    "fieldset",
    { class: "legend" },
    h("legend", {}, "Variants"),
    points.filter(isDrawn).map(({ id, ...told }) =>
      h(
        "label",
        {
          title: `${told.runs} runs; a double click shows it alone`,
          ondblclick: () => hide(points.map((each) => each.id).filter((each) => each !== id)),
          onmouseenter: point(id),
          onmouseleave: point(null),
        },
        h("input", {
          type: "checkbox",
          checked: !hidden.has(id),
          onchange: (event) => turn(id, event.target.checked),
          onfocus: point(id),
          onblur: point(null),
        }),
        sample(told),
        breakable(told.name),
      ),
    ),
    h("button", { type: "button", class: "quiet", onclick: () => hide([]) }, "show all"), // visible only if a variant is hidden
  );
}

const DASHES = { solid: "", dash: "6 3", dot: "2 2", dashdot: "6 2 2 2", longdash: "10 3", longdashdot: "10 2 2 2" };
const SYMBOLS = {
  circle: "M9 5a4 4 0 1 0 8 0a4 4 0 1 0-8 0",
  diamond: "M8 5l5-5 5 5-5 5z",
  square: "M9 1h8v8h-8z",
  "triangle-up": "M8 9l5-9 5 9z",
  cross: "M11.5 0h3v3.5h3.5v3h-3.5v3.5h-3v-3.5h-3.5v-3h3.5z",
  x: "M8 2l2-2 3 3 3-3 2 2-3 3 3 3-2 2-3-3-3 3-2-2 3-3z",
};

/** A short sample of a variant's line, with its `symbol` if it has one. An `area` has only the symbol. */
export function sample(point) {
  const line = svg("line", { x1: 0, x2: 26, y1: 5, y2: 5, stroke: inkOf(point), "stroke-width": 2.5, "stroke-dasharray": DASHES[point.dash] });
  const symbol = point.symbol ? [svg("path", { d: SYMBOLS[point.symbol] ?? SYMBOLS.circle, fill: inkOf(point) })] : [];
  return svg("svg", { width: 26, height: 10, "aria-hidden": "true" }, ...(point.area ? [] : [line]), ...symbol);
}

function svg(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}
