// The page layout: navigation, the cluster status banner and routing.

import { commit } from "./commits.js";
import { begin, freshness, redraw, start, want } from "./data.js";
import { deployment } from "./deployment.js";
import { h, render } from "./dom.js";
import { prose, span } from "./format.js";
import { audit, routing } from "./lists.js";
import { isCutOff } from "./model.js";
import { node } from "./nodes.js";
import { overview } from "./overview.js";
import { replica } from "./replica.js";
import { revision } from "./revisions.js";
import { own } from "./rights.js";
import { login, session, sessionError, signOutButton, signedOut } from "./session.js";
import { terminal } from "./terminal.js";

const PARTS = {
  "": overview, audit, commit, deployment, node, replica, revision, routes: routing, terminal,
};
const MENU = [["", "Overview"], ["routes", "Routes"], ["audit", "Audit log"]];

const top = document.getElementById("top");
const main = document.getElementById("main");
let shown = null;

function draw() {
  begin();
  const place = location.hash.replace(/^#\/?/, "");
  const [part, ...names] = place.split("/");
  if (part === "login" || session()?.signed_in === false) {
    render(top, h("a", { class: "brand", href: "#/" }, "JACO"));
    render(main, [sessionError(), part === "login" ? login(...names) : signedOut()]);
    return;
  }

  const cluster = want("cluster", 4);
  const content = PARTS[part]?.(...names) ?? h("p", { class: "empty" }, "Page not found.");
  render(top, head(cluster, part));
  main.classList.toggle("unknown", freshness().isOutdated || isCutOff());
  // The tabs of a deployment share a key, so that the chosen one keeps the focus.
  const key = part === "deployment" ? names[0] : place;
  render(main, [sessionError(), trouble(cluster), h("div", { key: `/${key}` }, content)]);
  const name = cluster.data?.name ?? "JACO";
  document.title = [names.join("/"), name].filter(Boolean).join(" · ");
  if (shown !== place) {
    shown = place;
    scrollTo(0, 0);
  }
}

function head({ data }, part) {
  const rights = own();
  return [
    h("a", { class: "brand", href: "#/" }, data?.name ?? "JACO"),
    h("nav", { "aria-label": "Sections" }, MENU.map(([name, label]) => h("a", {
      href: `#/${name}`, "aria-current": part === name && "page",
    }, label))),
    h("span", { class: "age", title: "Age of the oldest state on this page" },
      `${span(freshness().age)} old`),
    rights && h("span", { class: "who", title: "Identity and role used by this page" },
      `${rights.name} · ${rights.role}`),
    signOutButton(),
  ];
}

/// Renders a banner if the console or the cluster is unavailable.
function trouble({ data, error }) {
  const banner = (...words) => h("p", { key: "trouble", class: "trouble", role: "status" }, words);
  const { age, isOutdated } = freshness();
  const old = isOutdated && ` The data shown is ${span(age)} old.`;
  if (error?.hasEnded && session()?.shared) {
    return banner("The cluster is not responding.", old);
  }
  if (error?.hasEnded) {
    return banner("This console has exited. Run ", h("code", null, "jaco console"),
      " again and open the address that it prints.", old);
  }
  if (error) {
    const cause = error.code ? "" : "The cluster is not responding: ";
    return banner(`${cause}${error.message}.`, error.hint && [" ", prose(error.hint), "."], old);
  }
  if (data && !data.initialized) {
    return banner("This node is not part of a cluster yet.");
  }
  if (isCutOff()) {
    return banner("This node has no leader, so the states below are unknown. Containers keep ",
      "running, but changes must wait until a majority of the nodes is reachable.");
  }
  return old ? banner("Waiting for a response.", old) : null;
}

addEventListener("hashchange", redraw);
addEventListener("keydown", (event) => {
  const search = document.querySelector("input[type=search]");
  if (event.key === "/" && search && !event.target.matches("input, textarea")) {
    event.preventDefault();
    search.focus();
  }
});
start(draw);
draw();
// Keep relative times current even if nothing else changes.
setInterval(redraw, 1000);
