/** Curves of all variants, with the controls and the search for all curves of the view. */

import { get } from "../documents.js";
import { h } from "../dom.js";
import { controls, matching, panels, searched } from "../panels.js";
import { refill } from "../refill.js";

export const title = "Curves";
export const question = "How did training go?";

const MOST_FOUND = 60; // charts of metrics without a panel

export function show(place) {
  const [options, found] = [h("div", { class: "controls" }), h("p", { class: "faint", "aria-live": "polite" })];
  place.append(options, found);
  const draw = panels(place);
  return async function update() {
    const overview = await get("overview");
    refill(options, ...(await controls(overview)));
    const ofHealth = overview.without.includes("health") ? [] : overview.health;
    const below = metricsOf(ofHealth);
    const own = overview.sections.map((section) => ({ ...section, panels: section.panels.filter((panel) => !below.includes(panel.metric)) }));
    const others = overview.others.filter((metric) => searched() && !below.includes(metric)).map((metric) => ({ metric, title: metric, unit: "" }));
    const further = matching([{ panels: others }])[0]?.panels ?? [];
    const count = metricsOf(matching([...own, ...ofHealth])).length + further.length;
    const limit = further.length > MOST_FOUND ? ` The first ${count - further.length + MOST_FOUND} are shown.` : "";
    found.textContent = searched() ? `${count} ${count === 1 ? "metric matches" : "metrics match"} “${searched()}”.${limit}` : "";
    await draw(matching([...own, { title: "More metrics", panels: further.slice(0, MOST_FOUND) }]));
  };
}

const metricsOf = (sections) => sections.flatMap((section) => section.panels.map((panel) => panel.metric));
