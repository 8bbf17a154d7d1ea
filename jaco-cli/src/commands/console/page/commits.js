// The commits of a git source, and the page of one with its plan and its build output.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { ago, badge, prose, sentence, shortId, state } from "./format.js";
import { entry, facts, heading, linkButton, list, missing, panel, section } from "./layout.js";
import { textBox } from "./lines.js";
import { load, pageOf } from "./model.js";
import { may } from "./rights.js";

/// Renders all commits, or the newest `limit` in brief.
export function commits({ name, source, commits: rows }, limit) {
  const entries = rows.slice(0, limit).map((row) => entry({
    key: row.id,
    title: commitLink(name, row),
    detail: [
      h("code", null, shortId(row.id)), ` · ${row.author} · `, ago(row.seen_at),
      !limit && row.reason && h("p", null, prose(sentence(row.reason))),
    ],
    aside: [!limit && reviewButton(name, row), state(row.state)],
  }));

  return source && section("Commits",
    rows.length > limit && h("a", { href: pageOf(name, "deploys") }, "All commits"),
    list("Commits", entries, "No commit has been read from the branch yet."));
}

export function commitLink(deployment, { id, subject }) {
  return h("a", { href: `#/commit/${deployment}/${id}` }, subject || shortId(id));
}

export function sourceSettings({ name, source }) {
  if (!source) {
    return null;
  }

  const pauses = !source.is_paused;
  const tool = may("deploy")
    && button(pauses ? "Pause" : "Resume", () => actions.pauseSource(name, pauses));
  return section("Git source", tool, facts([
    ["Repository", h("code", null, source.url)],
    ["Branch", source.branch],
    source.environment && ["Environment", source.environment],
    source.build_on && ["Builds on", source.build_on],
    ["New commits", pauses ? "deployed automatically" : "paused"],
    source.detail && ["State", prose(source.detail)],
  ]));
}

export function commit(name, id) {
  const parent = [name, pageOf(name, "deploys")];
  const answer = want(`commits/${name}`, 3);
  const row = load(name).commits.find((kept) => kept.id === id);
  if (!row) {
    return [heading({ title: "Commit", parent }),
      answer.data ? h("p", { class: "empty" }, "This commit is not kept.") : missing(answer)];
  }

  const [tone, title] = row.state === "failed" ? ["bad", "This commit failed"] : ["info", "State"];
  const hash = h("code", null, shortId(id));
  return [
    heading({
      title: row.subject || shortId(id), parent, mark: badge(row.state),
      tools: [
        row.revision && linkButton("Changes and output", `#/revision/${name}/${row.revision}`),
        reviewButton(name, row),
      ],
    }),
    row.reason && panel(tone, title, null,
      h("p", null, prose(sentence(row.reason)))),
    facts([
      ["Commit", /^https?:/.test(row.url)
        ? h("a", { href: row.url, target: "_blank", rel: "noreferrer" }, hash) : hash],
      ["Author", row.author],
      ["Seen", ago(row.seen_at)],
      row.revision && ["Revision", row.revision],
    ]),
    row.has_output && section("Build output", null, buildOutput(name, row, Infinity)),
  ];
}

/// Renders the last `limit` lines of a commit's build.
export function buildOutput(deployment, { id, state: stage }, limit) {
  if (!may("deploy")) {
    return h("p", { class: "muted" }, "The output of a build needs the role deploy.");
  }

  // The state is in the key, so that the end of a build loads its last lines.
  const answer = want(`output/${deployment}/${id}?${stage}`, stage === "building" ? 1 : 10);
  return answer.data ? textBox("Build output", answer.data.lines.slice(-limit)) : missing(answer);
}

function reviewButton(deployment, row) {
  return row.state === "held" && may("deploy")
    && button("Review", () => actions.approve(deployment, row));
}
