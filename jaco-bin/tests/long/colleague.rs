//! A colleague runs a project from the shared console, with Chromium alone. The pushes and the
//! checks of the site are in `team/colleague.sh`.

use crate::support::bed;
use crate::support::console_tab::ConsoleTab;
use crate::support::team::Team;

const SCRIPT: &str = "colleague";

#[test]
fn colleague_repairs_a_deploy_and_restores_a_backup() {
    let team = Team::form(bed("colleague", 1));
    team.run(SCRIPT, "prepare");
    let mut tab = ConsoleTab::start(&team.bed);
    tab.browser.visit(&team.read("link"));
    tab.activate("Sign in");

    first_commit_shows_its_failed_build(&mut tab, &team);
    variable_is_corrected_and_deployed(&mut tab, &team);
    backup_is_taken_and_restored(&mut tab, &team);
    job_runs_and_image_is_updated(&mut tab);
    maintenance_begins_and_ends(&mut tab, &team);
    held_commit_is_approved(&mut tab, &team);
    guest_has_no_buttons(&mut tab, &team);
}

fn awaits_live(tab: &mut ConsoleTab, subject: &str) {
    tab.shows_in("[aria-label=Commits] li", subject);
    tab.shows_in("[aria-label=Commits] li .state", "live");
    tab.shows_in(".tile", subject);
}

fn first_commit_shows_its_failed_build(tab: &mut ConsoleTab, team: &Team) {
    tab.activate("See why");
    tab.shows("not deployed");
    tab.shows_in("[role=log]", "no package left-pad");
    tab.check_layout("first-commit");

    tab.activate("Variables");
    tab.shows("SMTP_URL");
    tab.activate("Deploys");
    tab.activate("Open the shop");
    tab.shows_in("[role=log]", "COPY start");
    tab.check_layout("commit");

    tab.activate("shop");
    tab.activate("Summary");
    team.run(SCRIPT, "push_build_fix");
    awaits_live(tab, "Drop the unused package");
    team.run(SCRIPT, "take_order");
}

fn variable_is_corrected_and_deployed(tab: &mut ConsoleTab, team: &Team) {
    tab.activate("Overview");
    team.run(SCRIPT, "push_mail");
    tab.shows("The last deploy of shop failed");
    tab.shows_in("[data-label=Disk]", " of ");
    tab.check_layout("failed-overview");

    tab.activate("See why");
    tab.shows_in("[role=log]", "SMTP_URL has no scheme");
    tab.check_layout("failed-deploy");

    tab.activate("Variables");
    tab.activate("Change: SMTP_URL");
    tab.insert("smtp://mail.example.com");
    tab.submit("Set");
    tab.shows("Stored the variable");
    tab.check_layout("variables");

    tab.activate("Deploy");
    tab.shows_in("dialog", "Send receipts by mail");
    tab.check_layout("deploy-plan");
    tab.activate("Deploy");
    awaits_live(tab, "Send receipts by mail");
    tab.check_layout("summary");
}

fn backup_is_taken_and_restored(tab: &mut ConsoleTab, team: &Team) {
    tab.activate("Backups");
    tab.activate("Back up now");
    tab.activate("Back up");
    tab.shows_in(".entries .good", "tested");

    team.run(SCRIPT, "lose_order");
    team.run(SCRIPT, "site_is_empty");
    tab.activate("Restore");
    tab.shows_in("dialog", "goes back to");
    tab.check_layout("restore-plan");
    tab.activate("Restore");

    tab.shows("saved before a restore");
    team.run(SCRIPT, "site_has_order");
    tab.check_layout("backups");
}

fn job_runs_and_image_is_updated(tab: &mut ConsoleTab) {
    tab.activate("Services");
    tab.shows("0 8 1 1 *");
    tab.activate("Run now");
    tab.activate("Run");
    tab.shows_in("[role=log]", "sent the report");

    tab.activate("Services");
    tab.activate("Update image: search");
    let current = tab.browser.evaluate("document.activeElement.value");
    tab.insert(&current.as_str().unwrap().replace("web:1", "web:2"));
    tab.activate("Show plan");
    tab.shows_in("dialog", "service search");
    tab.activate("Update");
    tab.shows_in("main", "web:2");
    tab.shows_in(".title .state", "active");
    tab.check_layout("services");
}

fn maintenance_begins_and_ends(tab: &mut ConsoleTab, team: &Team) {
    tab.activate("Summary");
    tab.activate("More");
    tab.activate("Begin maintenance");
    tab.insert("Back at noon");
    tab.submit("Begin maintenance");
    tab.shows("Under maintenance");
    team.run(SCRIPT, "site_is_closed");

    tab.confirm("End maintenance");
    tab.shows("Serving");
    team.run(SCRIPT, "site_has_order");
}

fn held_commit_is_approved(tab: &mut ConsoleTab, team: &Team) {
    team.run(SCRIPT, "push_renamed_volume");
    tab.activate("Review");
    tab.shows_in("dialog .caution", "orders");
    tab.check_layout("approval");
    team.run(SCRIPT, "site_has_order");

    tab.activate("Approve");
    awaits_live(tab, "Rename the volume");
    team.run(SCRIPT, "site_is_empty");
    tab.activate("Deploys");
    tab.shows("Git source");
    tab.check_layout("deploys");
}

fn guest_has_no_buttons(tab: &mut ConsoleTab, team: &Team) {
    tab.browser
        .evaluate(&format!("location.href = {:?}", team.read("guest-link")));
    tab.activate("Sign in");
    tab.shows("read-only access");
    tab.activate("shop");

    for (label, text) in [
        ("Deploys", "Revision 1"),
        ("Services", "Jobs"),
        ("Variables", "Hidden"),
        ("Backups", "sales"),
    ] {
        tab.activate(label);
        tab.shows(text);
        tab.wait_until("!document.querySelector('main button')");
    }
}
