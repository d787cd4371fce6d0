/** Every variant minus a baseline, paired by run. This shows differences that overlapping bands hide. */

import { aboutBands, colour, curveTraces, draw, plotly, unitOf } from "../chart.js";
import { get, offers } from "../documents.js";
import { chance, choice, h, notShown, prose, table } from "../dom.js";
import { legend, shownPoints } from "../points.js";
import { refill } from "../refill.js";
import { whenSeen } from "../sight.js";
import { set, state } from "../state.js";

export const title = "Differences";
export const question = "Is a variant better than the baseline, and since when?";

const SMOOTH = "5"; // steps

export function show(place) {
  const charts = h("div", {});
  const pair = h("section", {});
  place.append(charts, pair);
  const draw = differences(charts);
  return async function update() {
    await Promise.all([draw(), beside(pair)]);
  };
}

/** Draws differences of the main metrics in `place`. Returns a function that updates them. */
function differences(place) {
  const controls = h("div", { class: "controls" });
  const said = h("p", { class: "key faint" });
  const charts = h("div", { class: "panels large" });
  place.append(controls, charts, said);
  plotly();
  const drawn = new Map();
  return async function update() {
    const [told, points] = await Promise.all([get("overview"), shownPoints()]);
    if (!told.compared.length) return; // final scores have no curves
    const variants = [...new Set(told.points.map((point) => point.variant))];
    const { against = told.against } = state();
    const baseline = told.points.filter((point) => point.variant === against); // several if the sweep has axes
    const run = baseline.length > 1 ? `${against} run with the same axis values,` : `${baseline[0]?.name ?? against} run of the same`;
    const metric = told.sections[0].panels[0].metric;
    const references = variants.filter((each) => each === told.against || offers("differences", { metric, against: each, window: told.sections[0].panels[0].markers ? undefined : SMOOTH }));
    const pick = choice("minus", references.map((each) => [each, each]), against, (value) => set({ against: value }));
    refill(controls, await legend(), pick);
    const provisional = told.running ? " Provisional: runs are in progress." : "";
    said.textContent = told.single ? `Each variant minus ${against}.` : `Each run minus the ${run} seed and base model, or minus the mean if there are too few pairs. ${reading(told, [...points.values()].filter((point) => point.variant !== against).length)}${provisional}`;
    const panels = told.compared;
    for (const panel of panels) {
      if (!drawn.has(panel.metric)) {
        const chart = h("div", { class: "chart" });
        drawn.set(panel.metric, { chart, figure: h("figure", {}, h("figcaption", {}, h("b", {}, panel.title), ` ${unitOf(panel, true)}`), chart) });
      }
    }
    if (charts.children.length !== panels.length) charts.replaceChildren(...panels.map((panel) => drawn.get(panel.metric).figure));
    const draws = (chart, panel) => whenSeen(chart, () => drawPanel(chart, panel, points, told, against));
    await Promise.all(panels.map((panel) => draws(drawn.get(panel.metric).chart, panel)));
  };
}

/** Explains the bands, or why there are none. */
function reading(told, curves) {
  if (told.too_few) return `${told.too_few}.`;
  return aboutBands(curves, "the 95% interval at each step by itself, over the runs that have reached it");
}

/** Compares one variant with the baseline in numbers, for details on a curve. */
async function beside(place) {
  const told = await get("overview");
  const { against = told.against } = state();
  const others = [...new Set(told.points.map((point) => point.variant))].filter((variant) => variant !== against);
  if (!others.length) return refill(place);
  const of = others.includes(state().of) ? state().of : others[0];
  const pick = choice("In numbers:", others.map((each) => [each, each]), of, (value) => set({ of: value }));
  const asked = { of, against: against === told.against ? undefined : against };
  const budgets = told.x.filter(({ id }) => id === "step" || offers("contrast", { ...asked, budget: id }));
  const { budget } = state();
  const equal = choice("at equal", budgets.map(({ id, label }) => [id, id === "step" ? "steps" : label]), budget ?? "step", (value) => set({ budget: value === "step" ? "" : value }));
  const rest = [` minus ${against} `, budgets.length > 1 ? equal : ""];
  try {
    const found = await get("contrast", { ...asked, budget });
    refill(place, h("p", {}, pick, ...rest), h("p", {}, h("b", {}, prose(found.sentence))), endpoints(found, told.single), ...found.notes.map((each) => h("p", { class: "faint" }, each)), settings(found));
  } catch (error) {
    refill(place, h("p", {}, pick, ...rest), notShown(error));
  }
}

function endpoints({ rows }, isSingle) {
  const single = isSingle && !rows.some((row) => row.spread);
  const interval = (row) => (row.low === null ? row.spread || "–" : `${row.text[1]} to ${row.text[2]}`);
  const marked = rows.some((row) => row.runs);
  const cells = rows.map((row) => [
    row.label + (row.unit && `, ${row.unit}`),
    row.n ? row.text[0] : "–",
    ...(single ? [] : [interval(row), chance(row.p), String(row.n)]),
    ...(marked ? [row.runs] : []),
  ]);
  const tests = single ? [] : ["95% interval", "p", "n"];
  return table(["endpoint", "difference", ...tests, ...(marked ? ["runs"] : [])], cells, single ? [1] : [1, 2, 3, 4]);
}

function settings({ settings: found, of, against }) {
  if (!found.length) return "";
  const rows = found.map((each) => [h("code", {}, each.key), each.first, each.second]);
  return h("details", {}, h("summary", {}, `${found.length} setting${found.length > 1 ? "s" : ""} in which they differ`), table(["setting", of, against], rows));
}

async function drawPanel(chart, panel, points, told, against) {
  const window = panel.markers ? undefined : SMOOTH;
  const asked = { metric: panel.metric, against: against === told.against ? undefined : against, window };
  const { lines } = await get("differences", asked);
  const zero = { zeroline: true, zerolinecolor: colour("faint"), zerolinewidth: 1 };
  const along = "training step";
  const layout = { xaxis: { title: { text: along }, autorangeoptions: { clipmin: 0 } }, yaxis: { ...zero, rangemode: "tozero" } };
  await draw(chart, curveTraces(lines, points, { ...panel, along, paired: true, alone: told.single }), layout, `${panel.title} minus that of ${against}`);
}
