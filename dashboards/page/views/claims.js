/** Claims with their current verdicts. */

import { get } from "../documents.js";
import { chance, choice, h, prose, signed, table } from "../dom.js";
import { refill } from "../refill.js";
import { set, state } from "../state.js";

export const title = "Claims";
export const question = "Which claims of papers do these runs support?";

const DECIDED = ["supported", "contradicted", "no relevant difference", "does not fully hold"];

export async function show(place) {
  return async function update() {
    const { files } = await get("claims");
    const asked = files.includes(state().claims) ? state().claims : "";
    const { rows, heading } = await get("claims", { file: asked });
    const pick = choice("claims of", [["", "these sweeps"], ...files.map((file) => [file, file.replaceAll("_", " ")])], asked, (value) => set({ claims: value }));
    const order = (row) => (DECIDED.includes(row.verdict) ? 0 : row.verdict !== "undecided" ? 2 : row.shown === row.verdict ? 1 : 0.5);
    const tested = rows.filter((row) => order(row) < 2).sort((one, other) => order(one) - order(other));
    const untested = rows.filter((row) => order(row) === 2);
    const head = ["claim", heading, "difference", "95% interval", "corrected p", "n"];
    refill(
      place,
      h("div", { class: "controls" }, pick),
      tested.length ? table(head, tested.map(line), [3, 4, 5]) : h("p", {}, "These runs test none of the claims."),
      untested.length
        ? h("details", {}, h("summary", {}, `${untested.length} claims that these runs do not test`), h("ul", {}, untested.map((row) => h("li", {}, row.statement))))
        : "",
    );
  };
}

function line(row) {
  const badge = h("span", { class: `verdict ${row.verdict.replaceAll(" ", "-")}` }, row.shown);
  const interval = row.low === null ? "–" : `${signed(row.low)} to ${signed(row.high)}`;
  const said = h("div", {}, prose(row.sentence.replace(row.next_step, "")), row.next_step ? h("div", { class: "faint" }, prose(row.next_step)) : "");
  return [`${row.claim}. ${row.statement}`, badge, said, interval, chance(row.low === null ? null : row.p), String(row.n)];
}
