/** The result: its picture, the finding as a sentence, learning curves and the next step. Then other metrics in numbers. */

import { get } from "../documents.js";
import { command, h, prose, table, viewLink } from "../dom.js";
import { learningCurves } from "../panels.js";
import { picture } from "../picture.js";
import { refill } from "../refill.js";

export const title = "Summary";
export const question = "Which variant is better?";

const LONG = 200; // letters of a finding; a longer one is not set in bold

export function show(place) {
  const [top, curves, rest] = [h("div", {}), h("section", {}), h("section", {})];
  place.append(top, curves, rest);
  const drawCurves = learningCurves(curves);
  return async function update() {
    const [summary, { running }] = await Promise.all([get("summary"), get("overview")]);
    const { answer, result, mind, findings: [finding, ...others] } = summary;
    const [first, ...benchmarks] = result.panels;
    const isDrawn = first !== undefined && answer.variants.every((label) => first.rows.some((row) => row.label === label));
    refill(
      top,
      running ? h("p", { class: "faint" }, "Runs are in progress, so this result is provisional. ", viewLink("runs", "See their progress")) : "",
      first ? picture(first, result.against_name, isDrawn ? fromAnswer(answer) : undefined) : "",
      finding ? h("p", { class: finding.length > LONG ? "finding long" : "finding" }, prose(finding)) : "",
      h("p", { class: "key faint" }, [first && result.key, ...(isDrawn ? [shared(answer), answer.method] : [])].filter(Boolean).map(sentence).join(" ")),
      ...(summary.parts?.first ? partEffects(summary.parts) : []),
      mind.length ? h("div", { class: "concern" }, h("h3", {}, "Keep in mind"), h("ul", {}, mind.map((each) => h("li", {}, prose(each))))) : "",
    );
    refill(
      rest,
      ...nextStep(answer.next),
      benchmarks.length ? h("h3", {}, summary.results ? "By benchmark" : "By metric") : "",
      benchmarks.length ? h("div", { class: "pictures" }, benchmarks.map((panel) => picture(panel, result.against_name))) : "",
      ...(isDrawn ? [] : numbers({ ...answer, marked: true })),
      ...(summary.results?.first ? numbers(summary.results) : []),
      ...otherMetrics(summary, others),
      ...(summary.parts?.first ? [] : partEffects(summary.parts)),
      ...(summary.results?.first ? [] : numbers(summary.results)),
    );
    await drawCurves();
  };
}

const sentence = (text) => (text.endsWith(".") ? text : `${text}.`);

/** The value of a column if all variants have the same; otherwise undefined. */
function common({ head, rows }, column) {
  const values = new Set(rows.map((row) => row[head.indexOf(column)]));
  return values.size === 1 ? [...values][0] : undefined;
}

/** What all variants share: their value before training, and the state of their runs. */
function shared(answer) {
  const [before, state] = [common(answer, "before"), common(answer, "state")];
  return [/\d/.test(before) && `Before training: ${before}.`, state && `Each variant: ${state}.`].filter(Boolean).join(" ");
}

/** For a row of the picture: its mean, which may be provisional, and what it does not share with the others. */
function fromAnswer(answer) {
  const hasBefore = answer.head[1] === "before";
  return (row) => {
    const cells = answer.rows[answer.variants.indexOf(row.label)];
    if (!cells) return { mean: row.mean_text, remark: row.mark };
    const before = hasBefore && common(answer, "before") === undefined && `before: ${cells[1]}`;
    const state = common(answer, "state") === undefined ? cells.at(-1).replace(/^\d+ runs? done(, |$)/, "") : row.mark; // the dots count these
    return { mean: row.mean === null ? cells[hasBefore ? 2 : 1] : row.mean_text, remark: [state, before].filter(Boolean).join("; ") };
  };
}

/** The ablation table. It is folded unless the study was designed for it. */
function partEffects(parts) {
  if (!parts) return [];
  const content = [table(parts.head, parts.rows, []), h("p", { class: "key faint" }, parts.note)];
  return parts.first ? [h("h3", {}, parts.title), ...content] : [h("details", {}, h("summary", {}, parts.title), ...content)];
}

function nextStep(next) {
  return next ? [h("h3", {}, "Next step"), h("p", { class: "next" }, `This command ${next.what}:`), command(next.command)] : [];
}

/** The table of the endpoints without a picture, and the findings other than the main one. */
function otherMetrics({ beside, not_shown: notShown }, findings) {
  const item = (each) => h("li", {}, prose(each), each.startsWith("Claims") ? [" ", viewLink("claims", "See the claims")] : []);
  return [
    ...numbers(beside),
    notShown ? h("p", { class: "key faint" }, prose(notShown)) : "",
    findings.length ? h("ul", { class: "findings" }, findings.map(item)) : "",
  ];
}

function numbers(found) {
  if (!found) return [];
  const numeric = found.head.map((_, at) => at).slice(1, found.marked ? -1 : undefined);
  return [h("h3", {}, found.title), table(found.head, found.rows, numeric), h("p", { class: "key faint" }, found.note)];
}
