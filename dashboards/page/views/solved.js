/** The problems that a variant solves in each evaluation, compared with another variant. */

import { colour, draw, plain } from "../chart.js";
import { get, offers } from "../documents.js";
import { choice, h } from "../dom.js";
import { refill } from "../refill.js";
import { set, state } from "../state.js";

export const title = "Problems";
export const question = "Which problems were learned, and which forgotten?";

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
    const names = points.map((point) => [point.id, point.name]);
    const others = names.filter(([id]) => id !== of && offers("changes", { point: of, beside: id }));
    const beside = others.some(([id]) => id === state().beside) ? state().beside : "";
    refill(
      controls,
      choice("variant", names, of, (value) => set({ of: value })),
      choice("compared with", [["", "the base model"], ...others], beside, (value) => set({ beside: value })),
    );
    const mine = await get("solved", { point: of });
    const { better, worse, note } = await get("changes", { point: of, beside: beside || undefined });
    const changed = [
      { title: beside ? "Solved here, not there" : "Learned", problems: better },
      { title: beside ? "Solved there, not here" : "Forgotten", problems: worse },
    ];
    refill(answer, ...inWords(mine.problems, changed, note));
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

function inWords(problems, changed, note) {
  const never = problems.filter((problem) => problem.shares.every((share) => !share)).length;
  const counted = changed.map(({ title, problems }) => `${title.toLowerCase()}: ${problems.length}`);
  return [
    [`${problems.length} problems`, ...counted, `never solved: ${never}`].join(" · "),
    h("div", { class: "faint" }, note),
  ];
}

function listOf({ title, problems }) {
  const list = h("ul", { class: "names" }, problems.map((id) => h("li", {}, id)));
  return h("section", {}, h("h3", {}, title), problems.length ? list : h("p", { class: "faint" }, "None."));
}
