//! Updates in the console, in Chromium and by keyboard.

use anyhow::ensure;
use jaco_testkit::bed::http::Request;
use jaco_testkit::bed::{Bed, SOON, poll_ok};
use jaco_testkit::project::Project;
use serde_json::json;

use crate::support::bed;
use crate::support::console::Console;
use crate::support::console_tab::ConsoleTab;
use crate::support::team::Team;

const MARKUP: &str = "<img/src=x><iframe>";

/// Applies a version whose migration prints a line and exits with `code`.
fn deploy(bed: &Bed, version: u32, code: u32) {
    let hostile = format!("{MARKUP}{}", "W".repeat(120));
    let route = |path| json!({"domain": "shop.test", "service": "web", "port": 80, "path": path});
    let jaco = json!({
        "deployment": "shop",
        "acme": "off",
        "environment": ["cluster"],
        "routes": [route(String::new()), route(format!("/{hostile}"))],
        "services": [{"name": "web", "rollout": {"canary": 10}}],
    });

    let image = bed.image("web:1");
    let migration = format!("echo 'migrated to {version} {hostile}'; exit {code}");
    let start = format!("echo 'INFO {hostile}' >&2; echo 'ERROR (a+b)'; exec sh /start");
    let compose = json!({
        "services": {
            "web": {
                "image": image,
                "command": ["sh", "-c", start],
                "pre_start": [{"command": ["sh", "-c", migration]}],
                "environment": ["GREETING"],
                "labels": {"version": format!("{version} {hostile}")},
            },
            "db": {"image": bed.image("web:2"), "volumes": ["data:/data", format!("/{hostile}")]},
        },
        "volumes": {"data": {}},
    });

    let project = Project::new("console-updates").unwrap();
    project.write("jaco.yaml", &jaco.to_string()).unwrap();
    project.write("compose.yaml", &compose.to_string()).unwrap();
    let apply = ["apply", &project.path("jaco.yaml"), "--wait"];
    let applied = bed.host(1).jaco_text(&apply);
    assert_eq!(applied.is_ok(), code == 0, "{applied:?}");
}

#[test]
fn updates_are_handled_in_the_console() {
    let bed = bed("updates", 1);
    bed.form_cluster().unwrap();
    deploy(&bed, 1, 0);
    deploy(&bed, 2, 1);

    let console = Console::open(bed.host(1), &[]);
    let mut tab = ConsoleTab::start(&bed);
    tab.browser
        .visit(&format!("http://{}{}", console.address, console.path));

    failure_leads_to_its_output(&mut tab);
    logs_are_searched_and_downloaded(&mut tab, &console);
    canary_is_promoted_and_aborted(&mut tab, &console, &bed);
    variable_is_stored_but_not_shown(&mut tab, &console, &bed);
    variable_outlasts_a_rollback(&mut tab, &bed);

    for (page, text) in [("routes", MARKUP), ("audit", "rollout aborted")] {
        tab.open(page);
        tab.shows(text);
        tab.check_layout(page);
    }

    tab.activate("Overview");
    tab.activate("node-1");
    tab.shows("Drain");
    tab.check_layout("node");
}

fn failure_leads_to_its_output(tab: &mut ConsoleTab) {
    tab.wait_until("[...document.links].some((link) => link.href === 'http://shop.test/')");
    tab.shows("The last deploy of shop failed");
    tab.check_layout("overview");

    tab.activate("shop");
    tab.shows_in("[role=log]", "migrated to 2");
    tab.check_layout("deployment");

    tab.activate("Backups");
    tab.shows("no backup");
    tab.shows(&format!("db:/{MARKUP}"));
    tab.check_layout("volumes");
    tab.activate("Deploys");
    tab.shows("~ service web");
    tab.wait_until("document.querySelectorAll('[aria-label=Revisions] button').length === 1");

    tab.activate("Summary");
    tab.activate("Changes and output");
    tab.wait_until("document.querySelector('[role=log]')?.innerText.includes('migrated to 2')");
    tab.shows("compose.yaml (revision 2)");
    tab.check_layout("revision");
}

fn logs_are_searched_and_downloaded(tab: &mut ConsoleTab, console: &Console<'_>) {
    tab.open("deployment/shop/logs");
    tab.shows(&format!("INFO {MARKUP}"));
    tab.wait_until("document.querySelectorAll('.lines :is(.bad, .busy)').length === 1");
    tab.check_layout("logs");

    tab.focus("Search lines");
    tab.insert("error (a+");
    tab.wait_until("document.querySelector('.lines .match') !== null");

    let link = tab
        .browser
        .evaluate("document.querySelector('[download]').getAttribute('href')");
    let path = format!("{}{}", console.path, link.as_str().unwrap());
    let file = console.send(&Request::get(&console.address, &path));
    assert!(file.text().contains("ERROR (a+b)\n"), "{file:?}");
    assert!(!file.text().contains("INFO"), "{file:?}");
}

fn canary_is_promoted_and_aborted(tab: &mut ConsoleTab, console: &Console<'_>, bed: &Bed) {
    deploy(bed, 4, 0);
    tab.open("deployment/shop");
    tab.activate("Promote");
    tab.shows_in("dialog", "in place of all old replicas");

    // A colleague replaces the canary while the dialog is open.
    deploy(bed, 5, 0);
    tab.activate("Promote");
    tab.shows("is at revision 5");
    tab.activate("Cancel");
    tab.shows("unfinished");
    tab.confirm("Abort");
    tab.shows("aborted by");
    tab.activate("Overview");
    tab.shows("The last deploy of shop was aborted");

    deploy(bed, 7, 0);
    tab.shows("A canary of shop waits for promotion");
    tab.activate("shop");
    tab.confirm("Promote");
    tab.wait_until("document.querySelector('.title .state').innerText === 'active'");
    assert_eq!(console.read("rollout/shop")["revision"], 7);
}

fn variable_is_stored_but_not_shown(tab: &mut ConsoleTab, console: &Console<'_>, bed: &Bed) {
    tab.activate("Variables");
    tab.activate("Add variable");
    tab.insert("GREETING");
    tab.press('\t');
    tab.insert("two\nlines");
    tab.check_layout("dialog");
    tab.submit("Set");
    tab.shows("GREETING");

    let list = ["env", "list", "shop", "--show-secrets"];
    let stored = bed.host(1).jaco_json(&list).unwrap();
    assert_eq!(stored["variables"][0]["value"], "two\nlines");
    assert!(console.read("variables/shop")["variables"][0]["value"].is_null());
}

fn variable_outlasts_a_rollback(tab: &mut ConsoleTab, bed: &Bed) {
    let serves = |greeting: &str| {
        let print = ["exec", "shop/web", "--", "sh", "-c", "echo $GREETING"];

        poll_ok(SOON, "the replica has the variable", || {
            ensure!(bed.host(1).jaco_text(&print)?.trim() == greeting);
            Ok(())
        })
        .unwrap();
    };

    tab.shows("pending");
    tab.confirm("Apply");
    tab.shows("Applying the variables of shop");
    serves("two lines");
    tab.wait_until("document.querySelector('.title .state').innerText === 'active'");

    tab.activate("More");
    tab.activate("Previous release");
    tab.shows("the variable GREETING");
    tab.activate("Roll back");
    tab.shows("Rolling back shop");
    serves("two lines");

    tab.confirm("Remove");
    tab.shows("stores no variables");
}

#[test]
fn team_shares_a_console_without_a_terminal() {
    let team = Team::form(bed("sharedui", 1));
    team.run("exposed", "share");
    let mut tab = ConsoleTab::start(&team.bed);
    let console = Console::open(team.bed.host(1), &[]);

    tab.browser.visit(&team.read("link"));
    tab.shows("This link works once");
    tab.check_layout("login");
    tab.activate("Sign in");
    tab.shows_in(".who", "reviewer (via local) · deploy");
    tab.activate("Week");
    tab.wait_until("document.querySelector('.line-0 path')?.getAttribute('d').length > 0");
    tab.check_layout("shared-overview");

    tab.open("deployment/shop");
    tab.shows("Previews");
    tab.check_layout("shared-deployment");
    tab.confirm("Close");
    tab.wait_until("!document.querySelector('[aria-label=Previews]')");
    tab.activate("Deploys");
    tab.shows(MARKUP);
    tab.confirm("Pause");
    tab.shows("Resume");

    tab.open("replica/shop-web-1");
    tab.shows("Placement");
    tab.check_layout("replica");
    tab.wait_until("!document.body.innerText.includes('Terminal')");
    tab.activate("Sign out");
    tab.shows("You are not signed in");

    tab.browser
        .visit(&format!("http://{}{}", console.address, console.path));
    tab.open("replica/shop-web-1");
    tab.activate("Terminal");
    tab.activate("Open a shell");
    tab.shows_in("#terminal", "#");
    tab.enter(&format!("echo '{MARKUP}' $((6 * 7))"));
    tab.shows(&format!("{MARKUP} 42"));
    tab.check_layout("terminal");
    tab.press_control('d');
    tab.shows("The shell has ended");
}
