// Polls the documents that the page shows and caches the last successful response for each.

/// Time that an unused response stays cached, in case the user navigates back.
const CACHE_TTL = 300e3;
/// Minimum polling interval as a multiple of the response time, to spare a slow cluster.
const BACKOFF_FACTOR = 5;
/// Maximum polling interval after a failure.
const RETRY_SECONDS = 10;

/// Time beyond its interval after which a response no longer counts as current.
const OUTDATED_AFTER = 8e3;

const answers = new Map();
let wanted = new Map();
let draw = () => {};
let isDrawing = false;

/// Starts polling and calls `drawPage` after each response.
export function start(drawPage) {
  draw = drawPage;
  setInterval(poll, 250);
  document.addEventListener("visibilitychange", poll);
}

/// Schedules one redraw for all pending changes.
export function redraw() {
  if (!isDrawing) {
    isDrawing = true;
    requestAnimationFrame(() => {
      isDrawing = false;
      draw();
    });
  }
}

/// Resets the polled paths before a draw, so that polling stops for those no longer needed.
export function begin() {
  wanted = new Map();
}

/// Polls `path` every `seconds` and returns its cache entry: `data`, the time it was received
/// (`at`), and `error` if the last attempt failed.
export function want(path, seconds) {
  wanted.set(path, seconds);
  if (!answers.has(path)) {
    answers.set(path, { asked: 0 });
    queueMicrotask(poll);
  }
  return answers.get(path);
}

/// Returns the age of the oldest response that the page polls often, and whether any is outdated.
export function freshness() {
  const shown = [...wanted].map(([path, seconds]) => ({ seconds, ...answers.get(path) }))
    .filter(({ at, seconds }) => at && seconds <= RETRY_SECONDS);

  return {
    age: Math.max(0, ...shown.map(({ at }) => Date.now() - at)),
    isOutdated: shown.some(({ at, seconds, took }) =>
      Date.now() - at > Math.max(seconds * 1000, BACKOFF_FACTOR * took) + OUTDATED_AFTER),
  };
}

/// Refetches all documents immediately, after a change.
export function renew() {
  for (const answer of answers.values()) {
    answer.asked = 0;
  }
  poll();
}

/// Sends a change and returns the response. Throws the error document if it is rejected.
export async function send(change, path = "act") {
  const response = await fetch(`api/${path}`, { method: "POST", body: JSON.stringify(change) });
  const body = await response.json();
  if (!response.ok) {
    throw body;
  }
  return body;
}

function poll() {
  if (document.hidden) {
    return;
  }
  for (const [path, answer] of answers) {
    if (!wanted.has(path) && Date.now() - answer.asked > CACHE_TTL) {
      answers.delete(path);
    }
  }
  for (const [path, seconds] of wanted) {
    const answer = answers.get(path);
    const interval = answer.error ? Math.min(seconds, RETRY_SECONDS) : seconds;
    const pause = Math.max(interval * 1000, BACKOFF_FACTOR * (answer.took ?? 0));
    if (!answer.isPending && Date.now() - answer.asked >= pause) {
      read(path, answer);
    }
  }
}

async function read(path, answer) {
  // `renew` may reset `asked` before the response arrives.
  const began = Date.now();
  answer.asked = began;
  answer.isPending = true;
  try {
    const response = await fetch(`api/${path}`);
    const body = await response.json();
    answer.error = response.ok ? undefined : body;
    if (response.ok) {
      answer.data = body;
      answer.at = Date.now();
    }
  } catch {
    answer.error = { hasEnded: true };
  }
  answer.took = Date.now() - began;
  answer.isPending = false;
  redraw();
}
