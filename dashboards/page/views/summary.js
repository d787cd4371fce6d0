/** Lays out the result: planned claims, the answer, a dot for each run, the other measures, and learning curves. */

import { get } from "../documents.js";
import { h, notShown, prose, table, viewLink } from "../dom.js";
import { measures } from "../measures.js";
import { learningCurves } from "../panels.js";
import { picture } from "../picture.js";
import { refill } from "../refill.js";
import { verdicts } from "./claims.js";

export const title = "Summary";
export const question = "What do these runs show?";

export function show(place) {
  const [planned, top, curves, rest] = [h("div", {}), h("div", {}), h("section", {}), h("section", {})];
  place.append(planned, top, curves, rest);
  const drawCurves = learningCurves(curves);
  return async function update() {
    const [result, overview] = await Promise.all([get("summary"), get("overview")]);
    const { rows, columns, pictures, mind, sets } = result;
    const [main, others] = [pictures.filter((each, at) => each.is_main || !at), pictures.filter((each, at) => at && !each.is_main)];
    const unpictured = columns.filter((column) => !pictures.some((each) => each.endpoint === column.endpoint));
    if (overview.has_claims) refill(planned, await get("claims").then(plannedClaims, notShown));
    refill(
      top,
      overview.running ? h("p", { class: "faint running" }, "Runs are in progress, so this result is provisional. ", viewLink("runs", "See their progress")) : "",
      h("p", { class: "finding" }, prose(result.answer)),
      lines(result.draft),
      main.map((each) => picture(each, rows, true)),
      h("p", { class: "key faint" }, [main.length && `${result.key}.`, shared(rows, columns[0]), ...result.notes].filter(Boolean).join(" ")),
      lines(result.best_values),
      measures(result, unpictured.filter((column) => column.role !== "other")),
      mind.length ? h("div", { class: "concern" }, h("h3", {}, "Keep in mind"), h("ul", {}, mind.map((each) => h("li", {}, prose(each))))) : "",
    );
    const further = measures(result, unpictured.filter((column) => column.role === "other"));
    refill(
      rest,
      nextStep(result),
      lines(result.parts),
      others.length ? [h("h3", {}, "By benchmark or metric"), h("div", { class: "pictures" }, others.map((each) => picture(each, rows, false)))] : "",
      sets ? [h("h3", {}, "By benchmark"), table(sets.head, sets.rows, sets.head.map((_, at) => at).slice(1)), h("p", { class: "key faint" }, sets.note)] : "",
      further.length ? [h("h3", {}, "Further metrics"), ...further] : "",
    );
    await drawCurves();
  };
}

/** A study that was designed for claims opens on their answers. */
function plannedClaims(claims) {
  if (!claims.rows.length) return "";
  return h("div", {}, verdicts(claims), h("p", { class: "key" }, viewLink("claims", "See the evidence and the caveats")), h("h3", {}, "Every variant and the baseline"));
}

/** What all variants share: their value before training, and the state of their runs. */
function shared(rows, column) {
  const common = (values) => (new Set(values).size === 1 ? values[0] : "");
  const before = rows.map((row) => [row.name, column?.cells[row.variant].before]).filter(([, value]) => value);
  const start = common(before.map(([, value]) => value)) || before.map((pair) => pair.join(" ")).join(", ");
  const runs = common(rows.map((row) => row.runs));
  return [start && `Before training: ${start}.`, runs && `Each variant: ${runs}.`].filter(Boolean).join(" ");
}

/** A table that the terminal has aligned. */
const lines = (all) => (all.length ? h("pre", { class: "wide lines", tabIndex: 0 }, all.join("\n")) : "");

function nextStep({ next_step: step }) {
  return step ? [h("h3", {}, "Next step"), h("p", { class: "next" }, prose(step))] : [];
}
