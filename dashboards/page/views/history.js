/** All sweeps of the runs folder with their notes. Each opens on its own page. */

import { again } from "../documents.js";
import { formatResult, h, prose, table } from "../dom.js";
import { refill } from "../refill.js";

export const title = "History";
export const question = "Which sweeps were run before, and with what result?";

export function show(place) {
  return async function update() {
    const { sweeps } = await again("history");
    refill(
      place,
      sweeps.length ? table(["sweep", "notes", "trials", "result", "submitted"], sweeps.map(line), [3]) : h("p", {}, "No sweep was run here."),
      h("p", { class: "faint" }, "The result is the held-out accuracy or score, from the worst to the best variant. ", prose('Add a note: `minrl note SWEEP "TEXT"`')),
    );
  };
}

function line({ name, submitted, about, notes, states, measure, accuracy, shown, problem }) {
  const link = h("a", { href: `/sweeps/${encodeURIComponent(name)}/`, "aria-current": shown ? "page" : undefined }, name);
  const trials = Object.entries(states).map(([standing, count]) => `${count} ${standing}`).join(", ");
  const words = [about && h("p", {}, about), ...notes.map((note) => h("p", { class: "note" }, note))];
  return [link, h("div", { class: "notes" }, words), problem ? h("span", { class: "problem" }, problem) : trials, span(accuracy, measure), submitted];
}

function span(accuracy, measure) {
  if (accuracy === null) return "–";
  const [low, high] = accuracy.map((each) => formatResult(each, measure));
  return low === high ? low : `${low} to ${high}`;
}
