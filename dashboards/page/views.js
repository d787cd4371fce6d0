/** The views and their parts. `#view=NAME` opens a view, or the view of a part at that part. */

import { exported } from "./documents.js";
import * as board from "./views/board.js";
import * as claims from "./views/claims.js";
import * as curves from "./views/curves.js";
import * as differences from "./views/differences.js";
import * as figures from "./views/figures.js";
import * as health from "./views/health.js";
import * as history from "./views/history.js";
import * as samples from "./views/samples.js";
import * as settings from "./views/settings.js";
import * as solved from "./views/solved.js";
import * as summary from "./views/summary.js";

export const VIEWS = {
  result: { title: "Result", parts: { summary } },
  differences: { title: "Differences", parts: { differences, figures } },
  training: { title: "Training", parts: { curves, health } },
  responses: { title: "Responses", parts: { samples, solved } },
  claims: { title: "Claims", parts: { claims } },
  runs: { title: "Runs", parts: { board, settings, ...(exported ? {} : { history }) } },
};

/** The view that has this name, or a part of this name; undefined if there is none. */
export function viewOf(name) {
  return Object.keys(VIEWS).find((view) => view === name || Object.keys(VIEWS[view].parts).includes(name));
}

/** The names of a view's parts, except those `without` data. A part that a link asks for stays, and reports what is missing. */
export function partsOf(view, without, asked) {
  return Object.keys(VIEWS[view].parts).filter((name) => name === asked || !without.includes(name));
}
