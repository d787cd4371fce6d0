/** The problems that a variant solves in each evaluation, compared with another variant. */

import { colour, draw, plain } from "../chart.js";
import { get, offers } from "../documents.js";
import { choice, h } from "../dom.js";
import { refill } from "../refill.js";
import { whenSeen } from "../sight.js";
import { set, state } from "../state.js";

export const title = "Problems";
export const question = "Which problems were learned, and which forgotten?";

const ROW = 14; // pixels, enough for a label
const LETTER = 12; // pixels of the chart's width for each letter of a label; the pointer shows all of it

export function show(place) {
  const controls = h("div", { class: "controls" });
  const answer = h("div", {});
  const chart = h("div", { class: "chart" });
  const lists = h("div", { class: "lists" });
  place.append(controls, answer, lists, h("div", { class: "map", tabIndex: 0, role: "region", "aria-label": "problems by step" }, chart));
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
    await whenSeen(chart, () => drawMap(chart, mine, points.find((point) => point.id === of).name));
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
    colorbar: { title: { text: "share correct", side: "right" }, thickness: 12, lenmode: "pixels", len: 200, y: 1, yanchor: "top" },
    hovertemplate: "%{y}<br>step %{x}: %{z:.0%} correct<extra></extra>",
  };
  const layout = {
    height: Math.max(260, 56 + ROW * sorted.length),
    margin: { l: 40, r: 10, t: 48, b: 8 },
    xaxis: { type: "category", side: "top", title: { text: "training step" } },
    yaxis: { type: "category", autorange: "reversed", automargin: true, tickfont: { size: 11 }, tickvals: trace.y, ticktext: sorted.map(({ id }) => plain(shortened(id, Math.floor(chart.clientWidth / LETTER)))) },
  };
  await draw(chart, [trace], layout, `Share of correct responses to each of ${sorted.length} problems, ${name}`);
}

/** Keeps the end, too, because ids often differ only there. */
function shortened(text, letters) {
  return text.length > letters ? `${text.slice(0, letters - 7)}…${text.slice(-6)}` : text;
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
  return problems.length ? h("details", {}, h("summary", {}, `${title}: ${problems.length}`), list) : "";
}
