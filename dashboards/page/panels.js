/** Sections of panels with one curve per variant, and their controls. All views with curves use this. */

import { PERCENTS, SHARES, aboutBands, colour, curveTraces, draw, plotly, unitOf } from "./chart.js";
import { get, offers } from "./documents.js";
import { choice, copyButton, h } from "./dom.js";
import { holds } from "./hits.js";
import { legend, shownPoints } from "./points.js";
import { refill } from "./refill.js";
import { whenSeen } from "./sight.js";
import { set, state } from "./state.js";

const NONE = [];
const TALL = 320; // pixels, for the learning curves of the result
const UNSMOOTHED = "1"; // a window of one step
const SMOOTHING = [["", "automatic"], [UNSMOOTHED, "none"], ["5", "over 5 steps"], ["15", "over 15 steps"]];

/**
 * Returns a function that draws sections into `place`, or updates them.
 * `options` returns the x axis, smoothing, height, and whether to show single runs and a logarithmic axis.
 * With `against`, the curves are differences from this variant.
 */
export function panels(place, options = () => ({ ...state(), against: undefined })) {
  const shelf = h("div", {});
  const drawn = new Map(); // metric -> its figure, reused so that charts do not flicker
  let held;
  place.append(shelf);
  plotly();
  return async function update(sections) {
    const [overview, points] = await Promise.all([get("overview"), shownPoints()]);
    const all = sections.flatMap((section) => section.panels);
    const wanted = all.map((panel) => panel.metric).join("|");
    // Only if the sections have changed, because moving charts is slower than drawing them.
    if (wanted !== held) shelf.replaceChildren(...sections.map((section) => sectionOf(section, drawn, overview)));
    held = wanted;
    const draws = (panel) => () => drawPanel(drawn.get(panel.metric), panel, points, overview, options());
    await Promise.all(all.map((panel) => whenSeen(drawn.get(panel.metric).chart, draws(panel))));
  };
}

/** Fills `place` with the curves of the two main metrics. Returns a function that updates them. */
export function learningCurves(place) {
  const [list, note] = [h("div", { class: "controls" }), h("p", { class: "key faint" })];
  place.append(h("h3", {}, "Learning curves"), list);
  const update = panels(place, () => ({ height: TALL }));
  place.append(note);
  return async function updateCurves() {
    const [overview, points] = await Promise.all([get("overview"), shownPoints()]);
    const main = overview.sections[0]?.panels.slice(0, 2) ?? [];
    place.hidden = !main.length;
    note.textContent = aboutCurves(overview, points);
    refill(list, await legend());
    await update([{ panels: main }]);
  };
}

/** The text of the search for metrics. */
export function searched() {
  return state().metrics ?? "";
}

/** The sections with those panels whose metric or title contains the search, or one of its alternatives (`kl|entropy`). */
export function matching(sections) {
  const words = searched().split("|").map((word) => word.trim()).filter(Boolean);
  const matches = (panel) => !words.length || words.some((word) => holds(panel.metric, word) || holds(panel.title, word));
  return sections.map((section) => ({ ...section, panels: section.panels.filter(matches) })).filter((section) => section.panels.length);
}

/** The legend, the search for metrics, and the options of all curves. */
export async function controls(overview) {
  const { x = "step", window = "", runs = "", log = "" } = state();
  const flag = (label, name, value) =>
    h("label", {}, h("input", { type: "checkbox", checked: Boolean(value), onchange: (event) => set({ [name]: event.target.checked ? "1" : "" }) }), ` ${label}`);
  const main = overview.sections.flatMap((section) => section.panels);
  const metric = main.find((panel) => !panel.markers)?.metric;
  const all = [...main.map((panel) => panel.metric), ...overview.others];
  const search = h("input", { type: "search", value: searched(), placeholder: "kl|entropy", oninput: (event) => set({ metrics: event.target.value }) });
  search.setAttribute("list", "metrics");
  return [
    await legend(),
    h("label", {}, `search ${all.length} metrics `, search),
    h("datalist", { id: "metrics" }, all.map((value) => h("option", { value }))),
    choice("x axis", overview.x.filter((axis) => axis.id === "step" || offers("curves", { metric, x: axis.id })).map((axis) => [axis.id, axis.label]), x, (value) => set({ x: value === "step" ? "" : value })),
    choice("smoothing", SMOOTHING.filter(([steps]) => steps === UNSMOOTHED || offers("curves", { metric, window: steps })), window, (value) => set({ window: value })),
    !overview.single && offers("seeds", { metric, x: state().x }) ? flag("single runs", "runs", runs) : null,
    flag("logarithmic", "log", log),
    h("small", {}, aboutCurves(overview, await shownPoints())),
  ];
}

function aboutCurves(overview, points) {
  return overview.single ? "" : `Lines are means. ${aboutBands(points.size, "the range over runs")}`;
}

/** The window that smooths a panel: the `chosen` one, or else its default. Undefined for none. */
function windowOf({ metric, markers }, overview, chosen) {
  if (markers || chosen === UNSMOOTHED) return undefined;
  const window = overview.smoothing[metric];
  return chosen || (offers("curves", { metric, window }) ? window : undefined);
}

function sectionOf({ title, panels: shown, large }, drawn, overview) {
  const figures = shown.map((panel) => figureOf(panel, drawn, overview));
  return h("section", {}, title ? h("h3", {}, title) : null, h("div", { class: large ? "panels large" : "panels" }, figures));
}

function figureOf(panel, drawn, overview) {
  if (!drawn.has(panel.metric)) {
    const place = { chart: h("div", { class: "chart" }), note: h("span", {}), asked: { metric: panel.metric } };
    const button = overview.python ? copyButton("Python", () => python(overview.python, place.asked, panel.percent)) : null;
    place.figure = h("figure", {}, h("figcaption", {}, h("b", { title: panel.metric }, panel.title), place.note, button), place.chart);
    drawn.set(panel.metric, place);
  }
  return drawn.get(panel.metric).figure;
}

/** A program that prints the numbers of a chart. `study` is the call that opens its runs. */
function python(study, { metric, x, window, against }, percent) {
  const options = [JSON.stringify(metric), x && `x=${JSON.stringify(x)}`, window && `window=${window}`, against && `against=${JSON.stringify(against)}`];
  const scaling = percent ? [`curves[["mean", "low", "high"]] *= 100  # ${against ? "points" : "percent"}`] : [];
  return ["import minrl", `study = ${study}`, `curves = study.curves(${options.filter(Boolean).join(", ")})`, ...scaling, "print(curves.to_string())", ""].join("\n");
}

/** The top of a range that several metrics share, for the shown variants. */
async function largestMean(metrics, asked, points, overview) {
  const logged = metrics.filter((metric) => overview.others.includes(metric));
  const documents = await Promise.all(logged.map((metric) => get("curves", { ...asked, metric })));
  const means = documents.flatMap(({ lines }) => lines.filter((line) => points.has(line.point)).flatMap((line) => line.mean));
  return means.reduce((most, mean) => Math.max(most, mean ?? 0), 0);
}

async function drawPanel(place, panel, points, overview, { x, window, runs, log, height, against }) {
  const paired = against !== undefined;
  const name = paired ? "differences" : "curves";
  const wanted = { metric: panel.metric, x, window: windowOf(panel, overview, window), against };
  const asked = paired || offers(name, wanted) ? wanted : { metric: panel.metric }; // a report has all options for the main metrics only
  place.asked = asked;
  const hasSingle = runs && offers("seeds", asked);
  const remark = asked !== wanted ? "by step, not smoothed" : asked.window && `mean of ${asked.window} steps`;
  place.note.textContent = [unitOf(panel, paired), remark && `(${remark})`, runs && !hasSingle && "(no single runs in this report)"].filter(Boolean).join(" ");
  const single = hasSingle ? (await get("seeds", asked)).lines : NONE;
  const { lines } = await get(name, asked);
  const shown = [lines, single, log, [...points.keys()].join("|")];
  if (place.shown?.every((each, at) => each === shown[at])) return; // a setting of another panel has changed
  const along = overview.x.find((axis) => axis.id === (asked.x ?? "step")).label;
  const bounds = (panel.percent || panel.unit.startsWith("share")) && !log ? { autorangeoptions: panel.percent ? PERCENTS : SHARES } : {};
  if (panel.range_of && !paired && !log) bounds.autorangeoptions = { include: [0, await largestMean(panel.range_of, asked, points, overview)] };
  const layout = {
    ...(height ? { height } : {}),
    uirevision: [along, log, against].join(), // keeps the zoom when points are added, but not on other axes
    xaxis: { title: { text: along }, autorangeoptions: { clipmin: 0 } },
    yaxis: paired
      ? { zeroline: true, zerolinecolor: colour("faint"), rangemode: "tozero" }
      : { type: log ? "log" : "linear", rangemode: panel.zero ? "tozero" : "normal", ...bounds },
  };
  const means = single.length ? lines.map((line) => ({ ...line, low: line.low.map(() => null) })) : lines;
  const traces = [...curveTraces(single, points, { along, percent: panel.percent }), ...curveTraces(means, points, { ...panel, along, paired, alone: overview.single })];
  const reason = paired ? "No shown variant has a value at the same step as the baseline." : "No shown variant has logged this.";
  layout.annotations = traces.length ? [] : [{ text: reason, xref: "paper", yref: "paper", x: 0.5, y: 0.5, showarrow: false, bgcolor: colour("paper") }];
  await draw(place.chart, traces, layout, paired ? `${panel.title} minus that of ${overview.names[against] ?? against}` : `${panel.title} of ${points.size} variants`);
  if (place.chart.isConnected) place.shown = shown; // otherwise a search has removed it, perhaps before it was drawn
}
