// The previews and the git source of a deployment.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { span, words } from "./format.js";
import { may } from "./rights.js";
import { facts, section, table } from "./table.js";

/// Renders the previews of `parent`, or of all deployments.
export function previews(parent) {
  const rows = (want("previews", 4).data?.previews ?? [])
    .filter((row) => !parent || row.deployment.startsWith(`${parent}.`));

  return rows.length > 0 && section("Previews", null, table("Previews", [
    ["Name", (row) => h("a", { href: `#/deployment/${row.deployment}` }, row.deployment), "name"],
    ["State", (row) => [words(row.state), row.failure && h("div", { class: "why" }, row.failure)]],
    ["Address", (row) => row.urls.map((url) => h("div", null,
      h("a", { href: url, target: "_blank", rel: "noreferrer" }, new URL(url).host))), "wide"],
    ["Commit", (row) => row.commit ?? "–"],
    ["Ends in", (row) => (row.expires_at
      ? span(Math.max(0, Date.parse(row.expires_at) - Date.now())) : "–"), "number"],
    ["", (row) => row.expires_at && may("deploy")
      && button("Close", () => actions.closePreview(row.deployment)), "do"],
  ], rows, (row) => row.deployment, ""));
}

export function source(name) {
  const row = want("sources", 4).data?.sources.find((one) => one.deployment === name);
  if (!row) {
    return null;
  }

  const pauses = !row.is_paused;
  const tool = may("deploy")
    && button(pauses ? "Pause" : "Resume", () => actions.pauseSource(name, pauses));
  return section("Git source", tool, facts([
    ["Repository", h("code", null, row.url)],
    ["Branch", row.branch],
    ["Commit", row.commit?.slice(0, 12) ?? "–"],
    ["State", row.state === "applied" && row.change !== "complete" ? "rolling out"
      : words(row.state)],
  ]));
}
