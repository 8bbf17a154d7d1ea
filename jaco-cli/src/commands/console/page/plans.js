// The plan of a change, as rows.

import { h } from "./dom.js";
import { prose, sentence } from "./format.js";

const TONES = {
  add: "good", start: "good", open: "good", resume: "good", deploy: "good",
  remove: "bad", stop: "bad", close: "bad", restore: "bad",
  keep: "idle", build: "idle", copy: "idle",
};

/// Renders the cluster's plan of an action.
export function plan({ steps, cautions, notices }) {
  return [
    steps.length === 0 ? h("p", null, "Nothing to do.")
      : h("ul", { class: "steps" }, steps.map(step)),
    cautions.map((text) => h("p", { class: "caution" }, prose(sentence(text)))),
    notices.map((text) => h("p", { class: "why" }, prose(sentence(text)))),
  ];
}

function step({ verb, subject, detail }) {
  return h("li", null,
    h("span", { class: TONES[verb] ?? "busy" }, verb[0].toUpperCase() + verb.slice(1)),
    h("span", null, h("b", null, subject), detail && [": ", prose(detail)]));
}
