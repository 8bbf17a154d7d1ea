// The previews of a deployment.

import * as actions from "./actions.js";
import { want } from "./data.js";
import { button, h } from "./dom.js";
import { prose, soon, state } from "./format.js";
import { entry, list, section } from "./layout.js";
import { pageOf } from "./model.js";
import { may } from "./rights.js";

export function previews(parent) {
  const rows = (want("previews", 4).data?.previews ?? [])
    .filter((row) => row.deployment.startsWith(`${parent}.`));

  return rows.length > 0 && section("Previews", null, list("Previews", rows.map(preview)));
}

function preview(row) {
  const name = row.deployment;

  return entry({
    key: name,
    title: h("a", { href: pageOf(name) }, name),
    detail: [
      h("div", { class: "sites" },
        row.urls.map((href) =>
          h("a", { href, target: "_blank", rel: "noreferrer" }, new URL(href).host)),
        row.commit && h("code", null, row.commit),
        row.expires_at && h("span", null, "ends ", soon(row.expires_at))),
      [row.failure, row.problem].filter(Boolean).map((text) => h("p", null, prose(text))),
    ],
    aside: [
      state((row.state === "open" && row.health) || row.state),
      row.expires_at && may("deploy")
        && button("Close", () => actions.closePreview(name), null, name),
    ],
  });
}
