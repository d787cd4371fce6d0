/** The responses to one problem for each variant, token by token. */

import { Problem, exported, get, offers } from "../documents.js";
import { breakable, choice, formatResult, h, number } from "../dom.js";
import { hitsIn, holds, marked } from "../hits.js";
import { legend, sample, shownPoints } from "../points.js";
import { refill } from "../refill.js";
import { set, state } from "../state.js";

export const title = "Samples";
export const question = "What did the models write?";

/** The responses that a result counts. The greedy one counts only if nothing was sampled. */
const sampled = ({ responses }) => (responses.every((each) => each.greedy) ? responses : responses.filter((each) => !each.greedy));
const right = (group) => sampled(group).filter((each) => each.verdict === "correct").length;
const any = (test) => (groups) => groups.some((group) => group.responses.some(test));
const share = (group) => right(group) / sampled(group).length;
const average = (values) => values.reduce((sum, value) => sum + value, 0) / values.length;
const scores = (group) => sampled(group).map((each) => each.score).filter((score) => score !== null);
const meanScore = (group) => (scores(group).length ? average(scores(group)) : null);
const gap = (values) => Math.max(...values) - Math.min(...values);
const changed = (result, sign) => (groups) => groups.some((group) => group.before !== null && sign * (result(group) - group.before) > 1e-4);
const ACCURACY_FILTERS = {
  mixed: ["mixed groups", (groups) => groups.some((group) => right(group) > 0 && right(group) < sampled(group).length)],
  wrong: ["all wrong", (groups) => groups.every((group) => right(group) === 0)],
  right: ["all right", (groups) => groups.every((group) => right(group) === sampled(group).length)],
  apart: ["variants disagree", (groups) => new Set(groups.map((group) => Math.round(share(group)))).size > 1],
  better: ["solved more often than by the base", changed(share, 1)],
  worse: ["solved less often than by the base", changed(share, -1)],
  unparsable: ["without an answer", any((each) => each.verdict === "unparsable")],
};
const SCORE_FILTERS = {
  mixed: ["groups with different scores", (groups) => groups.some((group) => gap(scores(group)) > 0)],
  apart: ["variants disagree", (groups) => gap(groups.map(meanScore)) > 0],
  better: ["higher score than the base", changed(meanScore, 1)],
  worse: ["lower score than the base", changed(meanScore, -1)],
};
const COMMON_FILTERS = {
  dropped: ["with dropped responses", any((each) => each.kept === false)],
  cut: ["cut off", any((each) => each.finish === "length")],
  errors: ["with a failed call of a tool", any((each) => each.turns?.some((turn) => turn.calls.some((call) => call.error)))],
};
const longest = (groups) => Math.max(...groups.flatMap((group) => group.responses.map((each) => said(each).join("").length)));
const ORDERS = {
  recorded: ["as recorded", () => 0],
  hardest: ["hardest first", (groups, result) => average(groups.map(result))],
  apart: ["largest gap between variants", (groups, result) => -gap(groups.map(result))],
  longest: ["longest response", (groups) => -longest(groups)],
};
const VERDICTS = {
  all: ["all", () => true],
  correct: ["correct", (each) => each.verdict === "correct"],
  incorrect: ["not correct", (each) => each.verdict !== "correct"],
};
const BENCHMARK = "benchmark:";
const SIGNS = { correct: "✓", wrong: "✗" };
const ENDINGS = { length: "cut off", turns: "out of turns" };
const SHADES = { entropy: "entropy", logprob: "log-probability", moved: "how far from the base", none: "nothing" };

export function show(place) {
  const controls = h("div", { class: "controls" });
  const problems = h("div", { class: "problems", role: "listbox", "aria-label": "problems", tabIndex: 0 });
  const group = h("div", { class: "group" });
  const hint = "Point at a token to see its numbers, or press Tab and the arrow keys.";
  const token = h("p", { class: "token faint", "aria-live": "polite" }, hint);
  const counted = h("p", { class: "faint", "aria-live": "polite" });
  place.append(controls, counted, h("div", { class: "browser" }, problems, h("div", {}, token, group)));
  place.addEventListener("keydown", (event) => turn(event, problems));
  for (const kind of ["mouseover", "focusin"]) {
    group.addEventListener(kind, ({ target }) => { if (target.dataset?.told) token.textContent = target.dataset.told; });
  }
  let opened;
  return async function update() {
    const { filter, search = "", problem, order } = state();
    const [, rank] = ORDERS[order] ?? ORDERS.recorded;
    const [told, points] = await Promise.all([load(), shownPoints()]);
    const filters = filtersOf(told);
    const result = isScored(told) ? meanScore : share;
    const withBefore = (one) => (one.base ? { ...one, before: result({ responses: one.base }) } : one);
    refill(controls, ...(await options(told)));
    const found = told.problems
      .map((each) => ({ ...each, groups: [...points.keys()].flatMap((id) => each.groups.filter((one) => one.point === id).map(withBefore)) }))
      .filter((each) => each.groups.length && (filters[filter] ?? filters.all)[1](each.groups) && texts(each).some((text) => holds(text, search)))
      .sort((one, other) => rank(one.groups, result) - rank(other.groups, result));
    token.hidden = !told.problems.some((each) => any((one) => one.pieces.length)(each.groups));
    counted.textContent = [told.missing, howMany(found.length, told, search), withoutResponses(told, points)].filter(Boolean).join(" ");
    const telling = () => found.find((each) => filters.apart[1](each.groups)) ?? found.find((each) => filters.mixed[1](each.groups));
    const chosen = found.find((each) => each.id === problem) ?? telling() ?? found[0];
    refill(problems, ...found.map((each) => entry(each, each === chosen, points, told)));
    if (chosen && chosen.id !== opened) bringIntoSight(problems.children[found.indexOf(chosen)], problems);
    opened = chosen?.id;
    refill(group, chosen ? shown(chosen, points, told) : h("p", {}, search ? `No recorded problem or response contains “${search}”.` : "No recorded problem is like that."));
  };
}

/** The responses that the address asks for, or else the nearest that exist, with `missing`. A report has one seed. */
async function load() {
  const { source, step } = state();
  const seed = exported ? undefined : state().seed;
  let missing;
  for (const asked of [{ source, seed, step }, { source, seed }, { source }]) {
    try {
      return { ...(await get("samples", asked)), missing };
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      missing ??= `Other responses are shown, because ${error.message}.`;
    }
  }
  return { ...(await get("samples")), missing };
}

/** Whether no rule defines "correct", so that responses have only scores. */
const isScored = (told) => told.measure === "score";

/** Whether the responses are those of an evaluation after training. */
const isBenchmark = (told) => Boolean(told.source?.startsWith(BENCHMARK));

/** The filters that have a meaning for these responses. */
function filtersOf(told) {
  const filters = { all: ["all problems", () => true], ...(isScored(told) ? SCORE_FILTERS : ACCURACY_FILTERS), ...COMMON_FILTERS };
  const meaningless = isBenchmark(told) ? ["dropped"] : ["better", "worse"];
  const unused = [...(told.source ? meaningless : []), ...(hasTurns(told) ? [] : ["errors"])];
  return Object.fromEntries(Object.entries(filters).filter(([name]) => !unused.includes(name)));
}

/** The number of listed problems, and that of the evaluation, of which only some are recorded. */
function howMany(listed, { problems, heldout, source, settings }, search) {
  const recorded = problems.length;
  const shown = listed === recorded ? `${recorded} problems` : `${listed} of ${recorded} problems${search ? ` contain “${search}”` : ""}`;
  if (isBenchmark({ source })) return `${shown}. Each evaluation saves a few responses to its first problems.${settings.length ? ` Settings: ${settings.join(", ")}.` : ""}`;
  if (source) return `${shown}. Trials save a few problems of each step. A token's colour is its weight in the update: blue makes it more likely, and orange less. Each variant has its own scale.`;
  return heldout > recorded ? `${shown}. Responses to ${recorded} of the ${heldout} held-out problems were recorded.` : `${shown}.`;
}

/** Names the shown variants that have no responses here, which would otherwise just be absent. */
function withoutResponses({ problems, step, seed, source }, points) {
  const present = new Set(problems.flatMap((problem) => problem.groups.map((group) => group.point)));
  const absent = [...points.values()].filter((point) => !present.has(point.id)).map((point) => point.name);
  return absent.length ? `No responses are recorded ${isBenchmark({ source }) ? "" : `at step ${step} `}with seed ${seed} for: ${absent.join("; ")}.` : "";
}

async function options(told) {
  const { filter = "all", search = "", shade = "entropy", order = "recorded", verdict = "all" } = state();
  const labels = (choices) => Object.entries(choices).map(([name, [label]]) => [name, label]);
  const steps = told.steps.filter((step) => offers("samples", { source: told.source, step }));
  const seeds = exported ? [told.seed] : told.seeds;
  const sources = [["", "held-out curve"], ...told.sources.map((source) => [source, source.startsWith(BENCHMARK) ? `benchmark: ${told.names[source]}` : source])];
  const slider = h("input", {
    name: "step", type: "range", min: 0, max: steps.length - 1, value: steps.indexOf(told.step), "aria-valuetext": `step ${told.step}`,
    onchange: (event) => set({ step: String(steps[event.target.value]) }),
  });
  const typed = h("input", { type: "search", value: search, placeholder: "problem or response", oninput: (event) => set({ search: event.target.value }) });
  return [
    await legend(),
    told.sources.length ? choice("from", sources, told.source ?? "", (value) => set({ source: value, step: "", problem: "" })) : "",
    isBenchmark(told) ? "" : h("label", {}, `step ${told.step} `, slider),
    choice("seed", seeds.map((seed) => [String(seed), String(seed)]), String(told.seed), (value) => set({ seed: value })),
    choice("show", labels(filtersOf(told)), filter, (value) => set({ filter: value === "all" ? "" : value })),
    choice("sort", labels(ORDERS), order, (value) => set({ order: value === "recorded" ? "" : value })),
    isScored(told) ? "" : choice("responses", labels(VERDICTS), verdict, (value) => set({ verdict: value === "all" ? "" : value })),
    told.source ? "" : choice("colour by", Object.entries(SHADES), shade, (value) => set({ shade: value })),
    h("label", {}, "search ", typed),
  ];
}

/** All texts that the search covers. */
function texts(problem) {
  return [problem.prompt, problem.answer, ...problem.groups.flatMap((group) => [...group.responses, ...(group.base ?? [])].flatMap(said))];
}

/** The text of a response, or all messages of an episode. */
function said(response) {
  if (!response.turns) return [response.text];
  return response.turns.flatMap((turn) => [turn.text, ...turn.calls.map((call) => call.result), turn.reply ?? ""]);
}

function hasTurns(told) {
  return told.problems.some((problem) => any((each) => each.turns)(problem.groups));
}

/** `text` with marked search results. */
function searched(text) {
  return marked(text, hitsIn(text, state().search ?? ""));
}

/** Scrolls only the list. `scrollIntoView` would also scroll the page. */
function bringIntoSight(one, list) {
  const top = one.offsetTop - list.offsetTop;
  if (top < list.scrollTop) list.scrollTop = top;
  list.scrollTop = Math.max(list.scrollTop, top + one.offsetHeight - list.clientHeight);
}

/** Up and down select the problem, left and right the step. */
function turn(event, problems) {
  if (["INPUT", "SELECT"].includes(event.target.tagName)) return;
  if (event.target.closest("pre.tokens") && alongTokens(event)) return;
  const way = { ArrowUp: -1, ArrowDown: 1 }[event.key];
  const entries = [...problems.children];
  const next = way && entries[entries.findIndex((each) => each.ariaSelected === "true") + way];
  if (next) {
    event.preventDefault();
    set({ problem: next.dataset.problem });
  }
  const slider = document.querySelector('input[name="step"]');
  const along = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (along && slider) {
    slider.value = Number(slider.value) + along;
    slider.dispatchEvent(new Event("change"));
  }
}

/** Whether the key has moved the focus within a response. */
function alongTokens(event) {
  const next = { ArrowLeft: "previousElementSibling", ArrowRight: "nextElementSibling" }[event.key];
  const token = event.target.matches("pre") ? event.target.firstElementChild : event.target[next];
  if (next && token) {
    event.preventDefault();
    token.focus();
  }
  return Boolean(next);
}

/** A group's result in words. */
function describe(group, told) {
  return isScored(told) ? `mean score ${formatResult(meanScore(group), "score")}` : `${right(group)} of ${sampled(group).length} correct`;
}

/** A group's result from 0 to 1. Scores have no scale, so they are placed between the lowest and the highest shown. */
function brightness(group, told) {
  if (!isScored(told)) return share(group);
  const all = told.problems.flatMap((problem) => problem.groups.flatMap(scores));
  return gap(all) > 0 ? (meanScore(group) - Math.min(...all)) / gap(all) : 0.5;
}

function entry(problem, chosen, points, told) {
  const marks = problem.groups.map((group) => {
    const { name } = points.get(group.point);
    const title = `${name}: ${describe(group, told)}`;
    return h("span", { class: "mark", title, style: { "--share": brightness(group, told) } }, h("span", { class: "hidden" }, `${title}. `));
  });
  const properties = { role: "option", "aria-selected": String(chosen), "data-problem": problem.id, onclick: () => set({ problem: problem.id }) };
  return h("div", properties, h("span", { class: "prompt" }, searched(problem.prompt)), h("span", { class: "marks" }, marks));
}

function shown(problem, points, told) {
  return h(
    "article",
    {},
    h("pre", { class: "prompt" }, searched(problem.prompt)),
    h("p", {}, "Reference: ", h("code", {}, searched(problem.answer))),
    h("div", { class: "columns" }, problem.groups.map((group) => column(group, heading(points.get(group.point)), told)), baseColumns(problem, points, told)),
  );
}

const heading = (point) => [sample(point), " ", breakable(point.name)];

/** A column for each base model. Variants that share one have the same responses of it. */
function baseColumns(problem, points, told) {
  const distinct = [...Map.groupBy(problem.groups.filter((group) => group.base), (group) => JSON.stringify(group.base)).values()];
  const name = (group) => (distinct.length > 1 ? `base model of ${points.get(group.point).name}` : "base model");
  return distinct.map(([group]) => column({ responses: group.base, before: null }, breakable(name(group)), told));
}

function column(group, name, told) {
  const [, wanted] = (!isScored(told) && VERDICTS[state().verdict]) || VERDICTS.all;
  const base = isScored(told) ? formatResult(group.before, "score") : `${Math.round(100 * group.before)}%`;
  const result = `${describe(group, told)}${group.before === null ? "" : `, base ${base}`}`;
  const ofVariant = told.problems.flatMap((problem) => problem.groups.filter((one) => one.point === group.point));
  const scale = ofVariant.flatMap((one) => one.responses).flatMap((each) => each.token_weights ?? []).reduce((most, weight) => Math.max(most, Math.abs(weight)), 0);
  const responses = group.responses.filter(wanted).map((each) => response({ ...each, scale }, told));
  return h("section", {}, h("h3", {}, name), h("p", { class: "faint" }, result), h("div", {}, responses));
}

/** Up to four digits, so that rewards with different advantages look different. */
const exact = (value) => (value === null ? "–" : String(Number(value.toPrecision(4))));

function advantageOf(each, told) {
  if (isBenchmark(told)) return each.greedy ? "greedy" : "";
  if (!each.kept) return told.source ? "dropped" : "would be dropped";
  const range = each.advantage_min < each.advantage_max ? ` (tokens: ${number(each.advantage_min, 2)} to ${number(each.advantage_max, 2)})` : "";
  return `advantage ${number(each.advantage, 2)}${range}`;
}

function weightOf({ token_weights: weights, kept }) {
  return kept && weights?.length ? `weight ${exact(average(weights))} a token` : "";
}

function response(each, told) {
  const parts = Object.entries(each.parts ?? {}).map(([name, value]) => `${name} ${number(value, 2)}`);
  const reward = isBenchmark(told) || (isScored(told) && each.reward === each.score) ? "" : `reward ${exact(each.reward)}`;
  const facts = [reward, ...parts, advantageOf(each, told), weightOf(each), each.tokens && `${each.tokens} tokens`, ENDINGS[each.finish]].filter(Boolean);
  const grade = isScored(told) ? `score ${exact(each.score)}` : `${SIGNS[each.verdict] ?? "?"} ${each.verdict.replace("_", " ")}`;
  return h(
    "div",
    { class: `response ${isScored(told) ? "scored" : each.verdict}` },
    h("p", {}, h("b", {}, grade), ` · ${facts.join(" · ")}`),
    each.prompt === undefined ? "" : h("pre", { class: "prompt" }, searched(each.prompt)),
    each.turns ? conversation(each) : written(each.pieces.length ? tokens(each, 0, each.pieces.length) : searched(each.text)),
  );
}

function written(content) {
  return h("pre", { class: "tokens", tabIndex: 0 }, content);
}

/** An episode, message by message. Only the tokens that the model has sampled have colours. */
function conversation(each) {
  const messages = [];
  const add = (who, content) => messages.push(h("dt", {}, who), h("dd", {}, content));
  const given = (text) => h("pre", { class: "given" }, searched(text));
  let first = 0;
  for (const turn of each.turns) {
    const hasTokens = turn.tokens > 0 && each.pieces.length > 0;
    if (turn.forced) add("prefix", given(turn.forced));
    if (hasTokens) add("model", written(tokens(each, first, first + turn.tokens)));
    else if (turn.text !== turn.forced) add("model", written(searched(turn.text)));
    first += turn.tokens;
    for (const call of turn.calls) add([call.name, call.error.replace("_", " ")].filter(Boolean).join(", "), given(call.result));
    if (turn.reply !== null) add("task", given(turn.reply));
  }
  return h("dl", { class: "conversation" }, messages);
}

/** The tokens of a response from `first` to before `end`. A search result may extend over several of them. */
function tokens(each, first, end) {
  const pieces = each.pieces.slice(first, end);
  const hits = hitsIn(pieces.join(""), state().search ?? "");
  let start = 0;
  return pieces.map((piece, place) => {
    const at = first + place;
    const text = marked(piece, hits, start);
    start += piece.length;
    if (each.token_weights?.length) return weightedToken(piece, text, each.token_weights[at], each.scale);
    return tokenOf(piece, text, each.entropies[at], each.logprobs[at], each.ref_logprobs[at]);
  });
}

/** The darkest colour means `scale`, the variant's largest weight at this step. */
function weightedToken(piece, text, weight, scale) {
  const effect = weight ? `weight ${exact(weight)}, so the update makes it ${weight > 0 ? "more" : "less"} likely` : "no gradient";
  const style = { "--strength": scale ? Math.abs(weight) / scale : 0 };
  return h("span", { class: weight > 0 ? "token likelier" : "token rarer", tabIndex: -1, "data-told": `${JSON.stringify(piece)}: ${effect}`, style }, text);
}

/**
 * Darker colours mean that the model was less certain, up to 2 nats of entropy or a probability of 5%. For the distance
 * from the base model, the darkest colour means a ratio of 20. Tokens that became more likely have another colour.
 */
function tokenOf(piece, text, entropy, logprob, base) {
  const { shade = "entropy" } = state();
  const moved = base === undefined ? 0 : logprob - base;
  const strength = { entropy: (entropy ?? 0) / 2, logprob: -(logprob ?? 0) / 3, moved: Math.abs(moved) / 3, none: 0 }[shade] ?? 0;
  const ratio = base === undefined ? "" : `, ${number(Math.exp(moved), 2)} times the base's`;
  const told = `${JSON.stringify(piece)}: probability ${number(Math.exp(logprob), 3)}${ratio}, entropy ${number(entropy, 3)} nats`;
  const kind = shade === "moved" && moved > 0 ? "token likelier" : "token";
  return h("span", { class: kind, tabIndex: -1, "data-told": told, style: { "--strength": Math.min(1, strength) } }, text);
}
