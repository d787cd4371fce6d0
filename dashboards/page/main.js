/** Controls the page: the open view, and updates while runs continue. */

import { LoggedOut, Problem, again, exported, isNew } from "./documents.js";
import { h, keepAsText, notShown, viewLink } from "./dom.js";
import { onChange, state } from "./state.js";
import { VIEWS, partsOf, viewOf } from "./views.js";

const EVERY_MS = 1000; // while trials run and the page is visible
const HISTORY_MS = 5000; // between two readings of all sweeps
const PATIENCE_MS = 20000; // for an answer, before the server counts as gone
const NO_ANSWER = "minrl dashboard does not answer. This page tries to reconnect.";
const NEW_TOKEN = "minrl dashboard has a new token. Open the address that it has printed.";

const main = document.getElementById("view");
let usual = "runs"; // the view that opens first; the result as soon as a run has finished
let without = []; // parts that have no data
let open = { parts: [] };
let answered = new Date(); // when the server last answered
let historyRead = 0;

async function show() {
  const asked = viewOf(state().view) ? state().view : usual;
  if (asked === open.asked) return update(open.parts);
  const view = viewOf(asked);
  const withData = partsOf(view, without, asked === view ? undefined : asked);
  const names = withData.length ? withData : partsOf(view, []).slice(0, 1);
  const isOpen = names.join() === open.parts.map((part) => part.name).join();
  const now = { asked, parts: isOpen ? open.parts : build(view, names) };
  open = now;
  const target = now.parts.slice(1).find((part) => part.name === asked);
  if (target) await Promise.all(now.parts.map(fill)); // the parts above it determine where it is
  if (open !== now) return;
  if (target) target.place.firstChild.scrollIntoView();
  else scrollTo(0, 0);
  await update(now.parts, target);
}

/** Puts empty parts on the page, and links to all but the first into the navigation. */
function build(view, names) {
  for (const link of document.querySelectorAll("#views a")) link.ariaCurrent = link.dataset.view === view ? "page" : null;
  const parts = names.map((name) => {
    const { question, show: start } = VIEWS[view].parts[name];
    const inner = h("div", {});
    return { name, place: h("section", { class: `part ${name}` }, h("h2", {}, question), inner), update: start(inner) };
  });
  main.replaceChildren(...parts.map((part) => part.place));
  const links = names.slice(1).map((name) => viewLink(name, VIEWS[view].parts[name].title));
  document.getElementById("parts").replaceChildren(...(links.length ? ["Below:", ...links] : []));
  return parts;
}

/** `target` is the part that a link has opened. It can reach the top of the window only when it has its content. */
async function update(parts, target) {
  main.ariaBusy = "true";
  for (const part of parts) await fill(part); // one by one, so that the top of the page comes first
  if (target?.place.isConnected) target.place.firstChild.scrollIntoView();
  main.ariaBusy = "false";
  main.dataset.ready = String(Number(main.dataset.ready ?? 0) + 1);
}

/** Updates a part. Errors are shown in its place. */
async function fill({ place, update: updatePart }) {
  if (!place.isConnected) return;
  const problem = await updatePart().then(() => null, notShown);
  place.querySelector(":scope > .problem")?.remove();
  if (problem) place.append(problem);
}

/** Requests the overview, and fills the head of the page. Returns null if there is none. */
async function head() {
  const late = setTimeout(() => showOffline(NO_ANSWER), PATIENCE_MS); // a broken tunnel gives no error
  try {
    const overview = await again("overview");
    const metrics = overview.sections.flatMap(({ panels }) => panels.flatMap(({ metric, title }) => [metric, title]));
    keepAsText([overview.title, ...overview.points.flatMap(({ id, name }) => [id, name]), ...metrics, ...overview.others]);
    document.title = `${overview.title} · minrl`;
    for (const id of ["title", "of", "caption"]) document.getElementById(id).textContent = overview[id];
    showOnline();
    return overview;
  } catch (error) {
    if (error instanceof Problem) showOnline(); // nothing has been logged yet, which the board reports
    else showOffline(error instanceof LoggedOut ? NEW_TOKEN : NO_ANSWER);
    return null;
  } finally {
    clearTimeout(late);
  }
}

const notice = document.getElementById("offline");

function showOnline() {
  answered = new Date();
  notice.hidden = true;
}

function showOffline(reason) {
  notice.textContent = `${reason} These are the runs as they were at ${answered.toLocaleTimeString()}.`;
  notice.hidden = exported;
}

/** What the page was built for. It changes if another sweep is served at this address, or a view gets its first data. */
function identify(overview) {
  return JSON.stringify([overview?.title, overview?.python, overview?.without]);
}

async function follow() {
  const overview = document.hidden ? null : await head();
  if (!document.hidden && notice.hidden) {
    if (identify(overview) !== identify(first)) return location.reload();
    const hasNews = overview !== null && isNew(overview.version);
    const readsHistory = Date.now() - historyRead > HISTORY_MS;
    if (readsHistory) historyRead = Date.now();
    // A trial can end, and another sweep can start, without new metrics.
    const parts = open.parts.filter(({ name }) => (name === "history" ? readsHistory : hasNews || name === "board"));
    if (parts.length) await update(parts);
  }
  setTimeout(follow, EVERY_MS * (overview !== null && !overview.running ? 5 : 1));
}

const first = await head();
if (first) isNew(first.version);
if (first && (first.finished || !first.running)) usual = "result";
without = first?.without ?? [];
const offered = Object.keys(VIEWS).filter((view) => partsOf(view, without).length);
document.getElementById("views").append(...offered.map((view) => viewLink(view, VIEWS[view].title)));
onChange(show);
document.getElementById("parts").addEventListener("click", ({ target }) => {
  open.parts.find((part) => part.name === target.dataset.view)?.place.firstChild.scrollIntoView(); // also if the address stays
});
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => location.reload()); // charts contain colours
await show();
if (!exported) setTimeout(follow, EVERY_MS);
