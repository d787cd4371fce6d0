/** Requests documents from the server, or reads them from an exported page. */

const inside = document.getElementById("documents");
const embedded = inside ? JSON.parse(inside.textContent) : null;
const kept = new Map(); // address -> promise, for the current version of the runs
let version = null;

/** Why a document is not available, as the server reports it. */
export class Problem extends Error {}

/** The server does not accept the browser's login. */
export class LoggedOut extends Error {}

/** Whether the page is an exported file, which never changes and sends no requests. */
export const exported = embedded !== null;

/** The parameters that have a value, sorted as in an address. */
function given(asked) {
  const told = Object.entries(asked).filter(([, value]) => value !== undefined && value !== "" && value !== null);
  return told.sort(([one], [other]) => (one < other ? -1 : 1));
}

const addressOf = (name, told) => [name, ...told.map((pair) => pair.join("="))].join("&");

/** Whether the document is available. Exported files lack some if there are many variants or runs. */
export function offers(name, asked = {}) {
  return !exported || addressOf(name, given(asked)) in embedded;
}

/** The document `name`. Empty and undefined parameters get their defaults. */
export function get(name, asked = {}) {
  const told = given(asked);
  const address = addressOf(name, told);
  if (!kept.has(address)) {
    const asking = exported ? fromPage(address) : fromServer(name, told);
    kept.set(address, asking);
    asking.catch((error) => error instanceof Problem || kept.get(address) !== asking || kept.delete(address)); // try again later
  }
  return kept.get(address);
}

/** Clears documents of earlier versions of the runs. Returns whether this version is new. */
export function isNew(other) {
  if (other === version) return false;
  if (version) kept.clear();
  version = other;
  return true;
}

/** Requests `name` again, even if it is cached. */
export function again(name, asked = {}) {
  kept.delete(name);
  return get(name, asked);
}

/** The path is relative, because the page of another sweep has its own documents. */
async function fromServer(name, told) {
  const answer = await fetch(`documents/${name}?${new URLSearchParams(told)}`);
  if (answer.status === 401) throw new LoggedOut("minrl dashboard has a new token");
  const found = await answer.json();
  if (!answer.ok) throw new Problem(found.problem);
  return found;
}

/** Decodes a document, which is JSON, compressed with gzip and encoded as base64. */
async function fromPage(address) {
  const packed = embedded[address];
  if (packed === undefined) throw new Problem("this is not in the exported page: `minrl dashboard` shows it");
  const bytes = Uint8Array.from(atob(packed), (letter) => letter.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  const found = await new Response(stream).json();
  if (found.problem !== undefined && Object.keys(found).length === 1) throw new Problem(found.problem);
  return found;
}
