/** Draws with Plotly, which is loaded when the first view with charts opens. */

import { exported } from "./documents.js";
import { h } from "./dom.js";

let loading;

/** Loads Plotly. This takes a while, so views request it first, and their data at the same time. Exported pages contain it. */
export function plotly() {
  loading ??= new Promise((resolve, reject) => {
    if (window.Plotly) return resolve(window.Plotly);
    const script = document.createElement("script");
    if (exported) script.textContent = document.getElementById("plotly").textContent;
    else Object.assign(script, { src: "/plotly.js", onload: () => resolve(window.Plotly), onerror: reject });
    document.head.append(script);
    if (exported) resolve(window.Plotly);
  });
  return loading;
}

const CONFIG = { displaylogo: false, responsive: true, modeBarButtonsToRemove: ["select2d", "lasso2d", "autoScale2d"] };

let turn = Promise.resolve();

/** Draws traces into `place`, or updates the chart there. `label` describes it for screen readers.
 *
 * Charts are drawn one by one, so that each appears before the next one starts. */
export function draw(place, traces, layout, label) {
  const margin = traces.some((trace) => trace.read) ? { ...frame().margin, t: 36 } : frame().margin; // room for the reading
  const drawn = turn.then(() => drawNow(place, traces, { ...frame(), margin, ...layout, ...axes(layout) }, label));
  turn = drawn.catch(() => {}).then(() => new Promise((resolve) => setTimeout(resolve)));
  return drawn;
}

async function drawNow(place, traces, layout, label) {
  const { react } = await plotly();
  if (!place.isConnected) return; // another view has opened
  place.setAttribute("role", "group"); // makes its buttons accessible
  place.setAttribute("aria-label", label);
  await react(place, traces, layout, CONFIG);
  if (!place.reading && traces.some((trace) => trace.read)) readAbove(place);
}

/** Shows the values under the mouse above the curves, where they cover none. */
function readAbove(place) {
  place.reading = h("p", { class: "reading" });
  place.after(place.reading);
  place.on("plotly_hover", ({ points: [{ data, pointNumber }] }) => {
    place.reading.textContent = data.read(pointNumber);
    place.reading.style.color = data.line.color;
  });
  place.on("plotly_unhover", () => { place.reading.textContent = ""; });
}

/** A colour from the style sheet, for light or dark mode. The page reloads when the mode changes. */
export function colour(name) {
  if (!colours.has(name)) {
    probe.style.color = `var(--${name})`;
    colours.set(name, getComputedStyle(probe).color);
  }
  return colours.get(name);
}

const colours = new Map();

const probe = document.createElement("i");
document.getElementById("said").append(probe);

const THEMED = { "#000000": "ink", "#222222": "ink", "#666666": "faint", "#e6e6e6": "line", white: "paper", "#332288": "indigo", "#882255": "wine" };

/** A colour of a figure on white, for the page's mode. The darkest ones would be invisible in dark mode. */
export function themed(given) {
  const [, red, green, blue, opacity] = given.match(/^rgba\((\d+),(\d+),(\d+),(.*)\)$/) ?? [];
  const solid = opacity ? `#${[red, green, blue].map((each) => Number(each).toString(16).padStart(2, "0")).join("")}` : given.toLowerCase();
  if (!THEMED[solid]) return given;
  return opacity ? colour(THEMED[solid]).replace("rgb(", "rgba(").replace(")", `, ${opacity})`) : colour(THEMED[solid]);
}

/** A variant's colour. */
export function inkOf(point) {
  return themed(point.colour);
}

/** Escapes text for Plotly, which interprets some tags. */
export function plain(text) {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}

function frame() {
  return {
    autosize: true,
    height: 250,
    margin: { l: 52, r: 10, t: 8, b: 36 },
    paper_bgcolor: "rgba(0,0,0,0)",
    plot_bgcolor: "rgba(0,0,0,0)",
    font: { family: "inherit", size: 12, color: colour("ink") },
    hoverlabel: { bgcolor: colour("paper"), bordercolor: colour("line"), font: { color: colour("ink") } },
    hovermode: "closest",
    showlegend: false,
    uirevision: "kept", // keeps the zoom when points are added
  };
}

function axes(layout) {
  const usual = { gridcolor: colour("line"), zerolinecolor: colour("line"), linecolor: colour("line") };
  const spike = { showspikes: true, spikemode: "across", spikethickness: 1, spikedash: "dot", spikecolor: colour("ink") };
  return { xaxis: { ...usual, ...spike, ...layout.xaxis }, yaxis: { ...usual, exponentformat: "power", ...layout.yaxis } };
}

const MOST_BANDS = 4; // more merge into grey

/** A sentence on the bands of charts with so many `curves`. `meaning` is what a band shows. */
export function aboutBands(curves, meaning) {
  if (curves <= MOST_BANDS) return `Bands show ${meaning}.`;
  return `No bands with more than ${MOST_BANDS} curves: double-click a variant to see ${meaning}.`;
}

/** Limits an axis to 0 to 1, because Plotly would draw a single accuracy from -1 to 1. */
export const SHARES = { clipmin: 0, clipmax: 1 };
export const PERCENTS = { clipmin: 0, clipmax: 100 };

/** The unit that a panel is drawn in. Accuracies are in percent, and their `paired` differences in points. */
export function unitOf({ unit, percent }, paired = false) {
  if (!percent) return unit;
  return paired ? "points" : "%";
}

function inPercent(line) {
  const scale = (values) => values?.map((value) => (value === null ? null : 100 * value));
  return { ...line, mean: scale(line.mean), low: scale(line.low), high: scale(line.high), digits: 2 };
}

/**
 * One trace per line in `lines` (a document of curves), with a band if there are few lines. Single runs are thin lines.
 * `along` names the x axis. `paired` lines are differences, and their bands are intervals. `alone`: each line is one run.
 */
export function curveTraces(lines, points, { markers = false, unit = "", percent = false, along = "step", paired = false, alone = false } = {}) {
  const shown = lines.map((line) => [percent ? inPercent(line) : line, points.get(line.point)]).filter(([, point]) => point);
  const banded = shown.length > MOST_BANDS ? [] : shown.filter(([line]) => line.low && line.seeds.some((count) => count > 1));
  const bands = banded.map(([line, point]) => band(line, point, banded.length));
  const means = ([line, point]) => mean(line, point, markers, along, unitOf({ unit, percent }, paired), alone ? null : paired ? ofPairs : ofSeeds);
  return [...bands, ...shown.map((each) => (each[0].low ? means(each) : single(...each, along)))];
}

const written = (value, digits = 4) => (value && Math.abs(value) < 0.001 ? value.toExponential(2) : value.toFixed(digits));
const span = (low, high, digits) => `${written(low, digits)} to ${written(high, digits)}`;

/** Describes a mean over seeds. A single run has no range. */
function ofSeeds(low, high, seeds, digits) {
  return seeds > 1 && low !== null ? `${seeds} seeds: ${span(low, high, digits)}` : `${seeds} seed${seeds > 1 ? "s" : ""}`;
}

function ofPairs(low, high, pairs, digits) {
  return low === null ? `${pairs} run${pairs > 1 ? "s" : ""}: too few for an interval` : `95% interval ${span(low, high, digits)}, ${pairs} runs`;
}

/** The prefix of the CSS class that Plotly gives to a variant's lines in each chart. */
export function markOf(id) {
  return `${letters(id)}__`; // no other variant's prefix contains it
}

/** Encodes text for a CSS selector, because Plotly does not escape it. Different texts stay different, and none contains "__". */
function letters(text) {
  // Needed until tests/upstream/test_plotly.py::test_trace_uid fails.
  return String(text).replace(/[^A-Za-z0-9-]/gu, (sign) => `_${sign.codePointAt(0).toString(16).padStart(6, "0")}`);
}

/** ``GRPO, training step 20: 0.3412``. */
function valueAt(name, along, line, at) {
  return `${name}, ${along} ${line.x[at].toLocaleString("en", { maximumSignificantDigits: 6 })}: ${written(line.mean[at], line.digits)}`;
}

function mean(line, point, markers, along, unit, told) {
  return {
    uid: `${markOf(point.id)}mean`,
    x: line.x,
    y: line.mean,
    mode: markers || line.x.length === 1 ? "lines+markers" : "lines", // a line with a single point is invisible
    line: { color: inkOf(point), dash: point.dash, width: 2 },
    marker: { size: 5 },
    hoverinfo: "none",
    read: (at) => `${valueAt(point.name, along, line, at)} ${unit}${told ? ` (${told(line.low[at], line.high[at], line.seeds[at], line.digits)})` : ""}`,
  };
}

function band(line, point, bands) {
  const there = line.x.map((_, at) => at).filter((at) => line.low[at] !== null && line.high[at] !== null);
  const back = [...there].reverse();
  return {
    uid: `${markOf(point.id)}band`,
    x: [...there, ...back].map((at) => line.x[at]),
    y: [...there.map((at) => line.high[at]), ...back.map((at) => line.low[at])],
    fill: "toself",
    fillcolor: inkOf(point),
    opacity: Math.min(0.2, 0.26 / Math.sqrt(bands)),
    mode: "none",
    hoverinfo: "skip",
  };
}

function single(line, point, along) {
  const base = line.base === null || line.base === undefined ? "" : `, base ${line.base}`;
  return {
    uid: `${markOf(point.id)}${line.seed}__${letters(line.base ?? "")}`,
    x: line.x,
    y: line.mean,
    mode: "lines",
    line: { color: inkOf(point), width: 0.8 },
    opacity: 0.6,
    hoverinfo: "none",
    read: (at) => valueAt(`${point.name}, seed ${line.seed}${base}`, along, line, at),
  };
}
