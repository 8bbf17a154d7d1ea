//! Signs in at a real OpenID Connect provider, in Chromium and with `jaco login`. The provider and
//! the commands are in `team/accounts.sh`.

use crate::support::console_tab::ConsoleTab;
use crate::support::team::Team;
use crate::support::{bed, npm_install};

const SCRIPT: &str = "accounts";
const PROVIDER_PACKAGE: &str = "oidc-provider@9.18.0";
const CONSOLE: &str = "https://ops.example.com/";

#[test]
fn people_sign_in_with_their_accounts() {
    let team = Team::form(bed("accounts", 1));
    npm_install(PROVIDER_PACKAGE, team.home.dir());
    team.run(SCRIPT, "prepare");
    let mut tab = ConsoleTab::start(&team.bed);

    sign_in(&mut tab, "ada");
    tab.shows_in(".who", "ada@example.com (via oncall) · operate");
    tab.open("deployment/shop/services");
    tab.activate("Restart: web");
    tab.activate("Restart");
    tab.shows("Restarting shop/web");

    team.run(SCRIPT, "begin_login");
    tab.browser.visit(&team.read("login-url"));
    tab.shows("Return to the terminal");
    team.run(SCRIPT, "login_has_her_rights");

    // The sessions last for a minute.
    team.run(SCRIPT, "login_expires");
    tab.browser.visit(CONSOLE);
    tab.shows("You are not signed in");

    team.run(SCRIPT, "remove_ada_from_her_group");
    tab.activate("Sign in with your account");
    tab.shows("you have no access");

    for (account, text) in [
        ("guest", "You have read-only access"),
        ("unverified", "no verified address"),
        ("elsewhere", "meant for another client"),
    ] {
        sign_in(&mut tab, account);
        tab.shows(text);
    }
    team.run(SCRIPT, "forged_returns_are_refused");
}

/// Signs in from a browser without cookies.
fn sign_in(tab: &mut ConsoleTab, account: &str) {
    tab.browser
        .call("Network.clearBrowserCookies", serde_json::json!({}));
    tab.browser.visit(CONSOLE);
    tab.activate("Sign in with your account");

    tab.wait_until("document.activeElement?.name === 'account'");
    tab.enter(account);
}
