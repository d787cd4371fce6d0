/** Draws the result: a row for each variant, a dot for each run, and the difference from the baseline at the right. */

import { h } from "./dom.js";

const TICKS = 7; // at most
const NEAR = 2.2; // percent of the axis; dots that are closer move up or down
const LANES = [0, -1, 1];

/**
 * A panel of the document "result". `baseline` is the name of the baseline.
 * `more` gives a row's mean as text, and a remark below its name.
 */
export function picture(panel, baseline, more = (row) => ({ mean: row.mean_text, remark: row.mark })) {
  const values = panel.rows.flatMap((row) => [row.mean, ...row.dots.map((dot) => dot.value)]).filter((value) => value !== null);
  const axis = axisFor(values);
  const compared = panel.rows.some((row) => row.effect !== null);
  const intervals = panel.rows.some((row) => row.low !== null);
  const level = panel.rows.find((row) => row.is_baseline)?.mean ?? null;
  const ticks = axis.ticks.map((tick) => h("span", { style: axis.at(tick) }, axis.text(tick)));
  return h(
    "figure",
    { class: "picture" },
    h("figcaption", {}, h("b", {}, panel.title.replace(/^[a-z](?=[a-z-]* )/, (letter) => letter.toUpperCase())), panel.unit),
    h(
      "div",
      { class: "rows" },
      h(
        "div",
        { class: "row head" },
        h("span", { class: "mean" }, panel.rows.some((row) => row.dots.length > 1) ? "mean" : "value"),
        h("span", { class: "difference" }, compared ? `minus ${baseline}${panel.unit === "%" ? ", in points" : ""}${intervals ? " (95% interval)" : ""}` : ""),
      ),
      panel.rows.map((row) => rowOf(row, axis, level, more(row))),
      h("div", { class: "row", "aria-hidden": "true" }, h("div", { class: "axis" }, ticks)),
    ),
  );
}

function rowOf(row, axis, level, { mean, remark }) {
  const marks = [
    ...axis.ticks.map((tick) => h("i", { class: "grid", style: axis.at(tick) })),
    level === null ? null : h("i", { class: "baseline", style: axis.at(level) }),
    ...dots(row.dots, axis),
    row.mean === null || row.dots.length === 1 ? null : h("i", { class: "average", title: `mean: ${row.mean_text}`, style: axis.at(row.mean) }),
  ];
  const difference = row.effect === null ? row.difference : h("b", {}, row.difference, row.side ? "*" : "");
  return h(
    "div",
    { class: `row variant ${row.side}` },
    h("span", { class: "name" }, row.name, remark ? h("small", {}, remark) : null),
    h("div", { class: "track", role: "img", "aria-label": row.dots.map((dot) => dot.text).join("; ") || "no run yet" }, marks),
    h("span", { class: "mean" }, mean),
    h("span", { class: "difference" }, difference, " ", h("span", {}, row.interval)),
  );
}

function dots(runs, axis) {
  const last = LANES.map(() => -Infinity); // the position of each lane's last dot
  return runs.filter((dot) => dot.value !== null).sort((one, other) => one.value - other.value).map((dot) => {
    const position = axis.percent(dot.value);
    const free = last.findIndex((each) => position - each >= NEAR);
    const lane = free < 0 ? last.indexOf(Math.min(...last)) : free;
    last[lane] = position;
    return h("i", { class: `dot ${dot.kind}`, title: dot.text, style: { ...axis.at(dot.value), "--lane": LANES[lane] } });
  });
}

/** An axis that contains all values, with ticks at round numbers. */
function axisFor(values) {
  const [least, most] = values.some(Boolean) ? [Math.min(...values), Math.max(...values)] : [0, 1];
  const margin = 0.04 * (most - least || Math.abs(most) || 1);
  const [low, high] = [least - margin, most + margin];
  const power = 10 ** Math.floor(Math.log10((high - low) / TICKS));
  const step = power * [1, 2, 5, 10].find((factor) => (high - low) / (power * factor) < TICKS);
  const first = Math.ceil(low / step);
  const ticks = values.length ? Array.from({ length: Math.floor(high / step) - first + 1 }, (_, at) => (first + at) * step) : [];
  const digits = Math.max(0, -Math.floor(Math.log10(step) + 1e-9));
  const percent = (value) => (100 * (value - low)) / (high - low);
  const text = (tick) => (digits > 5 || step >= 1e6 ? Number(tick.toPrecision(6)).toExponential() : tick.toFixed(digits));
  return { ticks, percent, text, at: (value) => ({ left: `${percent(value).toFixed(2)}%` }) };
}
