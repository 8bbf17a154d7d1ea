// Signing in to the shared console, and out of it.

import { redraw, send, want } from "./data.js";
import { button, h } from "./dom.js";

const WANTED_PAGE = "wanted-page";

// A provider returns the browser to the overview, so the tab remembers the page that it asked for.
const wantedPage = sessionStorage.getItem(WANTED_PAGE);
sessionStorage.removeItem(WANTED_PAGE);
if (wantedPage && !location.hash) history.replaceState(null, "", wantedPage);

let refusal = null;
addEventListener("hashchange", () => { refusal = null; });

/// Returns `shared`, `signed_in` and `sign_on`, once they are known.
export function session() {
  return want("session", 5).data;
}

/// Renders the page of a link. It needs a click, so that a mail scanner does not use it up.
export function login(secret) {
  return h("section", { class: "gate" },
    h("h1", null, "Sign in"),
    h("p", null, "This link works once. Your session lasts twelve hours."),
    button("Sign in", () => change("login", secret ?? ""), "primary"));
}

export function signedOut() {
  return h("section", { class: "gate" },
    h("h1", null, "You are not signed in"),
    session().sign_on &&
      h("a", {
        class: "button",
        href: session().sign_on,
        onclick: () => sessionStorage.setItem(WANTED_PAGE, location.hash),
      }, "Sign in with your account"),
    h("p", null, "A colleague can create a link for you with ",
      h("code", null, "jaco console --link"), "."));
}

export function signOutButton() {
  return session()?.shared && button("Sign out", () => change("logout", ""));
}

/// Renders the reason why signing in or out has failed.
export function sessionError() {
  return refusal && h("p", { key: "refusal", class: "trouble", role: "alert" }, refusal);
}

async function change(path, body) {
  try {
    await send(body, path);
    // Loading the page again drops the link and all data of the former session.
    location.replace("/");
  } catch (error) {
    refusal = `Failed: ${error.message}.`;
    redraw();
  }
}
