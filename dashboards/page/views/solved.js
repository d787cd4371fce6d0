/** The problems that a variant solves in each evaluation, compared with another variant. */

import { colour, draw, plain } from "../chart.js";
import { get } from "../documents.js";
import { choice, h } from "../dom.js";
import { refill } from "../refill.js";
import { set, state } from "../state.js";

export const title = "Problems";
export const question = "Which problems were learned, and which forgotten?";

const CLEAR = 0.5; // share of a problem's responses that counts as learned or as a difference

export async function show(place) {
  const controls = h("div", { class: "controls" });
  const answer = h("div", {});
  const chart = h("div", { class: "chart" });
  const lists = h("div", { class: "columns" });
  place.append(controls, answer, chart, lists);
  return async function update() {
    const { points } = await get("overview");
    const known = (id, other) => (points.some((point) => point.id === id) ? id : other);
    const of = known(state().of, points[0].id);
    const beside = known(state().beside, "");
    const names = points.map((point) => [point.id, point.name]);
    refill(
      controls,
      choice("variant", names, of, (value) => set({ of: value })),
      choice("compared with", [["", "the base model"], ...names], beside, (value) => set({ beside: value })),
    );
    const mine = await get("solved", { point: of });
    const theirs = beside ? await get("solved", { point: beside }) : null;
    const changed = changes(mine, theirs);
    refill(answer, ...inWords(mine.problems, changed));
    refill(lists, ...changed.map(listOf));
    await drawMap(chart, mine, points.find((point) => point.id === of).name);
  };
}

async function drawMap(chart, { steps, problems }, name) {
  const sorted = [...problems].sort((one, other) => last(other) - last(one) || first(other) - first(one));
  const trace = {
    type: "heatmap",
    x: steps.map(String),
    y: sorted.map((problem) => plain(problem.id)),
    z: sorted.map((problem) => problem.shares),
    ...{ zmin: 0, zmax: 1, colorscale: [[0, colour("wrong")], [0.5, colour("mixed")], [1, colour("right")]] },
    colorbar: { title: { text: "share correct" }, thickness: 12 },
    hovertemplate: "%{y}<br>step %{x}: %{z:.0%} correct<extra></extra>",
  };
  const layout = {
    height: Math.min(900, Math.max(260, 9 * sorted.length)),
    margin: { l: 110, r: 10, t: 8, b: 40 },
    xaxis: { type: "category", title: { text: "training step" } },
    yaxis: { type: "category", autorange: "reversed", automargin: true },
  };
  await draw(chart, [trace], layout, `Share of correct responses to each of ${sorted.length} problems, ${name}`);
}

const last = (problem) => problem.shares.at(-1) ?? 0;
const first = (problem) => problem.shares[0] ?? 0;

/** The problems that it solves better or worse than before training, or than another variant. */
function changes(mine, theirs) {
  const other = new Map((theirs ?? mine).problems.map((problem) => [problem.id, theirs ? last(problem) : first(problem)]));
  const by = (way) => mine.problems.filter((problem) => way * (last(problem) - (other.get(problem.id) ?? last(problem))) >= CLEAR);
  const words = theirs ? ["Solved here, not there", "Solved there, not here"] : ["Learned", "Forgotten"];
  return words.map((title, place) => ({ title, problems: by(place ? -1 : 1) }));
}

function inWords(problems, changed) {
  const never = problems.filter((problem) => problem.shares.every((share) => !share)).length;
  const counted = changed.map(({ title, problems }) => `${title.toLowerCase()}: ${problems.length}`);
  return [
    [`${problems.length} problems`, ...counted, `never solved: ${never}`].join(" · "),
    h("div", { class: "faint" }, `A problem is listed if its share of correct responses differs by ${CLEAR * 100} points or more.`),
  ];
}

function listOf({ title, problems }) {
  const list = h("ul", { class: "names" }, problems.map((problem) => h("li", {}, problem.id)));
  return h("section", {}, h("h3", {}, title), problems.length ? list : h("p", { class: "faint" }, "None."));
}
