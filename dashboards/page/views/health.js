/** The health of training: updates, responses, the sampler, and time. */

import { get } from "../documents.js";
import { matching, panels } from "../panels.js";

export const title = "Health";
export const question = "Is training stable, and where does the time go?";

export function show(place) {
  const draw = panels(place);
  return async function update() {
    const sections = matching((await get("overview")).health);
    place.parentElement.hidden = !sections.length;
    await draw(sections);
  };
}
