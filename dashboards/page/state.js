/** Stores the state of the page in its address, so that a link shows the same. */

const listeners = [];

/** All settings, as text by name. */
export function state() {
  return Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
}

/** Changes some settings. Undefined and empty values are removed. */
export function set(changes) {
  const next = { ...state(), ...changes };
  const told = Object.entries(next).filter(([, value]) => value !== undefined && value !== "");
  const isOtherView = next.view !== state().view; // Back returns to the previous view
  history[isOtherView ? "pushState" : "replaceState"](null, "", `#${new URLSearchParams(told)}`);
  for (const listener of listeners) listener();
}

/** Calls `listener` after each change, including those by links and the browser's buttons. */
export function onChange(listener) {
  listeners.push(listener);
  addEventListener("hashchange", listener);
}

/** The setting `name` if it is among `options`, or else `fallback`. An address may name what a sweep no longer has. */
export function chosen(name, options, fallback) {
  return options.includes(state()[name]) ? state()[name] : fallback;
}

/** The setting `name`, a list separated by "|", as an array. */
export function list(name) {
  return (state()[name] ?? "").split("|").filter(Boolean);
}
