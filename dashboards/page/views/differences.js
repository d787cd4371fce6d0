/** Every variant minus a baseline, paired by run. This shows differences that overlapping bands hide. */

import { aboutBands } from "../chart.js";
import { get, offers } from "../documents.js";
import { breakable, choice, h, notShown, prose, table } from "../dom.js";
import { panels } from "../panels.js";
import { legend, shownPoints } from "../points.js";
import { refill } from "../refill.js";
import { chosen, set } from "../state.js";

export const title = "Differences";
export const question = "Is a variant better than the baseline, and since when?";

const variantsOf = (overview) => [...new Set(overview.points.map((point) => point.variant))];
const nameOf = (overview, variant) => overview.names[variant] ?? variant;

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
  let against;
  place.append(controls);
  const draw = panels(place, () => ({ against }));
  place.append(said);
  return async function update() {
    const [told, points] = await Promise.all([get("overview"), shownPoints()]);
    if (!told.compared.length) return; // final scores have no curves
    const variants = variantsOf(told);
    against = chosen("against", variants, told.against);
    const compared = told.points.filter((point) => point.is_compared);
    const baseline = compared.filter((point) => point.variant === against); // several if the sweep has axes
    const run = baseline.length > 1 ? `${nameOf(told, against)} run with the same axis values,` : `${baseline[0]?.name ?? nameOf(told, against)} run of the same`;
    const { metric } = told.compared[0];
    const references = variants.filter((each) => [told.smoothing[metric], ""].some((window) => offers("differences", { metric, against: each, window })));
    const pick = choice("minus", references.map((each) => [each, nameOf(told, each)]), against, (value) => set({ against: value }));
    refill(controls, await legend((point) => point.is_compared), pick);
    const provisional = told.running ? " Provisional: runs are in progress." : "";
    const best = told.best ? `${told.best}. The curves include the luck in this choice. ` : "";
    const curves = compared.filter((point) => point.variant !== against && points.has(point.id)).length;
    said.textContent = best + (told.single ? `Each variant minus ${nameOf(told, against)}.` : `Each run minus the ${run} seed and base model, or minus the mean if there are too few pairs. ${reading(told, curves)}${provisional}`);
    await draw([{ panels: told.compared, large: true }]);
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
  const against = chosen("against", variantsOf(told), told.against);
  const others = variantsOf(told).filter((variant) => variant !== against);
  if (!others.length) return refill(place);
  const of = chosen("of", others, others[0]);
  const pick = choice("In numbers:", others.map((each) => [each, nameOf(told, each)]), of, (value) => set({ of: value }));
  const asked = { of, against: against === told.against ? undefined : against };
  const budgets = told.x.filter(({ id }) => id === "step" || offers("contrast", { ...asked, budget: id }));
  const budget = chosen("budget", budgets.map(({ id }) => id));
  const equal = choice("at equal", budgets.map(({ id, label }) => [id, id === "step" ? "steps" : label]), budget ?? "step", (value) => set({ budget: value === "step" ? "" : value }));
  const rest = [` minus ${nameOf(told, against)} `, budgets.length > 1 ? equal : ""];
  try {
    const found = await get("contrast", { ...asked, budget });
    refill(place, h("p", {}, pick, ...rest), h("p", {}, h("b", {}, prose(found.sentence))), endpoints(found), ...found.notes.map((each) => h("p", { class: "faint" }, each)), settings(found, told));
  } catch (error) {
    refill(place, h("p", {}, pick, ...rest), notShown(error));
  }
}

function endpoints({ rows }) {
  const [tested, marked] = [rows.some((row) => row.p !== null), rows.some((row) => row.runs)];
  const cells = rows.map((row) => [
    row.label + (row.unit && `, ${row.unit}`),
    row.text,
    ...(tested ? [row.p_text, String(row.n)] : []),
    ...(marked ? [row.runs] : []),
  ]);
  const head = ["endpoint", ...(tested ? ["difference, 95% interval", "p", "n"] : ["difference"]), ...(marked ? ["runs"] : [])];
  return table(head, cells, tested ? [1, 2, 3] : [1]);
}

function settings({ settings: found, of, against }, overview) {
  if (!found.length) return "";
  const rows = found.map((each) => [h("code", {}, each.key), each.first, each.second]);
  return h("details", {}, h("summary", {}, `${found.length} setting${found.length > 1 ? "s" : ""} in which they differ`), table(["setting", ...[of, against].map((each) => breakable(nameOf(overview, each)))], rows));
}
