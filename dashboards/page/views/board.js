/** Every trial of the sweep with its state, progress and problems. */

import { again } from "../documents.js";
import { breakable, duration, formatResult, h, table } from "../dom.js";
import { refill } from "../refill.js";

export const title = "Board";
export const question = "How far are the trials, and is something wrong?";

const COLUMN = 140; // pixels for a seed, and for the names
const NAMED = 2; // trials with the same problem

export function show(place) {
  return async function update() {
    const told = await again("board");
    refill(
      place,
      told.problem ? h("p", { class: "faint" }, told.problem) : "",
      ...told.sweeps.map(sweep),
    );
  };
}

function sweep({ name, measure, submitted, waiting, seeds, rows }) {
  const cells = rows.flatMap((row) => row.cells.map((cell, at) => ({ ...cell, who: `${row.name}, seed ${seeds[at]}` })).filter((cell) => cell.standing));
  const counts = Object.entries(Object.groupBy(cells, (cell) => cell.standing)).map(([standing, found]) => `${found.length} ${standing}`);
  const left = Math.max(0, ...cells.map((cell) => cell.seconds_left ?? 0));
  const troubled = cells.toSorted((one, other) => Boolean(other.reason) - Boolean(one.reason)).flatMap((cell) => troubles(cell).map((why) => ({ why, who: cell.who })));
  const concern = [...Map.groupBy(troubled, (each) => each.why)].map(([why, found]) => h("li", {}, h("b", {}, few(found.map((each) => each.who))), `: ${why}`));
  return h(
    "section",
    {},
    h("h3", {}, name, " ", h("small", {}, submitted)),
    h("p", {}, counts.join(", "), left ? `; running trials need up to ${duration(left)} more` : "", waiting ? `. ${waiting}` : ""),
    h("p", { class: "faint" }, `Numbers are each trial's held-out ${measure}. In brackets: the newest point of its held-out curve, or else of its training ${measure}.`),
    rows.some((row) => row.cells.includes(null)) ? h("p", { class: "faint" }, "Where a seed is left out, the sweep plans no trial. A search gives no more seeds to values that lose.") : null,
    concern.length ? h("div", { class: "concern" }, h("h4", {}, "Look at"), h("ul", {}, concern)) : null,
    (seeds.length + 1) * COLUMN <= document.getElementById("view").clientWidth
      ? table(["variant", ...seeds.map((seed) => `seed ${seed}`)], rows.map((row) => [breakable(row.name), ...row.cells.map((cell) => trial(cell, measure))]))
      : table(["variant", `${seeds.length} seeds`], rows.map((row) => [breakable(row.name), wrapped(row.cells, measure, seeds)])),
  );
}

/** The first trials that share a problem, and the number of the others. The table marks all of them. */
function few(names) {
  return names.slice(0, NAMED).join("; ") + (names.length > NAMED ? ` and ${names.length - NAMED} more` : "");
}

/** Many seeds of a variant, wrapped over several lines, because one column per seed would not fit on the page. */
function wrapped(cells, measure, seeds) {
  return h("div", { class: "trials" }, cells.map((cell, at) => cell && trial(cell, measure, seeds[at])));
}

/** Why a trial did not end normally, and problems in its newest steps. */
function troubles(cell) {
  return [cell.standing === "done" ? null : cell.reason, ...cell.alarms].filter(Boolean);
}

/** The state and result of a trial as text, which bar and colour repeat. `seed` is set if no column shows it. */
function trial(cell, measure, seed) {
  if (cell === null) return "";
  const share = cell.steps ? cell.step / cell.steps : 0;
  const running = cell.standing === "running";
  const doing = running ? (cell.doing ?? `step ${cell.step} of ${cell.steps}`) : cell.standing;
  const named = seed === undefined ? doing : cell.standing === "done" ? `seed ${seed}` : `seed ${seed}: ${doing}`;
  return h(
    "div",
    { class: `trial ${cell.standing}`, title: [`step ${cell.step} of ${cell.steps ?? "?"}`, ...troubles(cell)].join("\n") },
    h("span", {}, cell.alarms.length ? "⚠ " : "", named),
    h("b", {}, cell.is_score || cell.accuracy === null ? formatResult(cell.accuracy, measure) : `(${formatResult(cell.accuracy, measure)})`),
    running ? h("progress", { value: share, max: 1, "aria-label": `${Math.round(100 * share)}% of its steps` }) : null,
    cell.seconds_left ? h("small", {}, `${duration(cell.seconds_left)} left`) : null,
  );
}
