//! The console on three hosts, while a second operator acts and hosts are lost. That operator's
//! steps are in `team/operators.sh`.

use jaco_testkit::bed::http::Request;
use jaco_testkit::bed::{SOON, poll_until};

use crate::support::console::Console;
use crate::support::console_tab::ConsoleTab;
use crate::support::team::Team;
use crate::support::{bed, leader};

const SCRIPT: &str = "operators";

/// Runs steps with a local console of the first host.
fn with_console(
    name: &str,
    hosts: usize,
    steps: impl FnOnce(&mut ConsoleTab, &Team, &Console<'_>),
) {
    let team = Team::form(bed(name, hosts));
    team.run(SCRIPT, name);

    let console = Console::open(team.bed.host(1), &[]);
    let mut tab = ConsoleTab::start(&team.bed);
    tab.browser
        .visit(&format!("http://{}{}", console.address, console.path));
    steps(&mut tab, &team, &console);
}

#[test]
fn dialogs_act_only_on_what_they_show() {
    with_console("dialogs", 3, |tab, team, console| {
        rollback_is_refused_after_another_deploy(tab, team);
        refused_plan_sends_nothing(tab, team);
        variables_are_stored_as_typed(tab, team);
        idle_restart_has_nothing_to_do(tab, team);
        search_has_pages_and_context(tab);
        bad_image_shows_in_the_services(tab);
        download_has_replaced_replicas(tab, team, console);
        terminal_is_a_real_one(tab, team);
        lost_leader_turns_red(tab, team);
    });
}

fn rollback_is_refused_after_another_deploy(tab: &mut ConsoleTab, team: &Team) {
    tab.open("deployment/shop");
    tab.activate("More");
    tab.activate("Previous release");
    tab.shows_in("dialog .steps", "service web");

    team.run(SCRIPT, "deploy_third");
    tab.activate("Roll back");
    tab.shows_in("dialog", "shop has changed since this plan was made");
    tab.activate("Cancel");
    team.run(SCRIPT, "third_still_runs");
}

fn refused_plan_sends_nothing(tab: &mut ConsoleTab, team: &Team) {
    team.run(SCRIPT, "lock");
    tab.activate("More");
    tab.activate("Previous release");
    tab.shows_in("dialog .refusal", "release day");
    tab.activate("Show plan");
    tab.activate("Cancel");
    team.run(SCRIPT, "third_still_runs");
}

fn variables_are_stored_as_typed(tab: &mut ConsoleTab, team: &Team) {
    tab.activate("Variables");
    for (name, value) in [("EMPTY", ""), ("TYPED", "one")] {
        tab.activate("Add variable");
        tab.insert(name);
        tab.press('\t');
        tab.enter(value);
        tab.shows_in("dialog .steps", name);
        tab.press('\r');
        tab.shows_in("[aria-label=Variables]", name);
    }
    team.run(SCRIPT, "variables_are_exact");
}

fn idle_restart_has_nothing_to_do(tab: &mut ConsoleTab, team: &Team) {
    team.run(SCRIPT, "stop_worker");
    tab.activate("Services");
    tab.activate("Restart: worker");
    tab.wait_until("/Nothing to do|is stopped/.test(document.querySelector('dialog').innerText)");
    tab.activate("Cancel");
}

fn bad_image_shows_in_the_services(tab: &mut ConsoleTab) {
    tab.open("deployment/shop/services");
    tab.activate("Update image: web");
    let current = tab.browser.evaluate("document.activeElement.value");
    tab.insert(&current.as_str().unwrap().replace("sleep:1", "crash:1"));
    tab.activate("Show plan");
    tab.shows_in("dialog .steps", "service counter");
    tab.activate("Update");
    tab.shows("The last deploy was rolled back");
}

fn search_has_pages_and_context(tab: &mut ConsoleTab) {
    let lines = "[...document.querySelectorAll('.lines > div')].map((line) => line.lastChild.data)";
    tab.open("deployment/shop/logs/counter");
    tab.focus("Search lines");
    tab.insert("even");

    // Each of the three replicas has 300 matches.
    tab.focus("Older lines");
    let newest = tab
        .browser
        .evaluate(&format!("{lines}.length"))
        .as_u64()
        .unwrap();
    tab.activate("Older lines");
    tab.focus("Newer lines");
    tab.wait_until(&format!("{lines}.length === {}", 900 - newest));

    tab.browser.evaluate(
        "[...document.querySelectorAll('.match')]
            .find((line) => line.lastChild.data === 'even 50').click()",
    );
    tab.shows_in(".chosen", "even 50");
    tab.wait_until(&format!("{lines}.join().includes('odd 49,even 50,odd 51')"));
    tab.activate("Back to the list");
}

fn download_has_replaced_replicas(tab: &mut ConsoleTab, team: &Team, console: &Console<'_>) {
    tab.open("deployment/shop/logs/web");
    tab.focus("Search lines");
    tab.browser
        .evaluate("document.activeElement.select(); document.execCommand('delete')");
    tab.shows_in(".lines", "serving third");
    team.run(SCRIPT, "deploy_fourth");
    tab.shows_in(".lines", "serving fourth");

    let link = tab
        .browser
        .evaluate("document.querySelector('[download]').getAttribute('href')");
    let path = format!("{}{}", console.path, link.as_str().unwrap());
    let file = console.send(&Request::get(&console.address, &path)).text();
    assert!(
        file.contains("serving third") && file.contains("serving fourth"),
        "{file}"
    );
}

fn terminal_is_a_real_one(tab: &mut ConsoleTab, team: &Team) {
    tab.open_shell("shop-counter-node-2");
    tab.enter("sleep 1000");
    tab.press_control('c');
    tab.enter("echo after $((6 * 7))");
    tab.shows_in("#terminal", "after 42");

    tab.browser.evaluate(
        "{ const clipboardData = new DataTransfer();
           clipboardData.setData('text/plain', 'echo first $((1 + 1))\\necho second $((2 + 2))\\n');
           document.activeElement.dispatchEvent(new ClipboardEvent('paste', {clipboardData})); }",
    );
    tab.shows_in("#terminal", "first 2");
    tab.shows_in("#terminal", "second 4");

    let size =
        serde_json::json!({"width": 700, "height": 500, "deviceScaleFactor": 1, "mobile": false});
    tab.browser.call("Emulation.setDeviceMetricsOverride", size);
    let rows = "document.querySelector('.xterm-rows').childElementCount";
    tab.wait_until(&format!("{rows} < 20"));
    tab.enter("echo rows=$(stty size)");
    let shown = tab.browser.evaluate(rows);
    tab.shows_in("#terminal", &format!("rows={shown} "));

    tab.enter("vi /tmp/note");
    tab.shows_in("#terminal", "- /tmp/note");
    tab.open("");
    team.run(SCRIPT, "no_shell_is_left");
}

fn lost_leader_turns_red(tab: &mut ConsoleTab, team: &Team) {
    // The browser is on the first host.
    let is_elsewhere = || leader(&team.bed).is_some_and(|index| index != 1);
    team.bed.host(1).stop_daemon().unwrap();
    poll_until(SOON, "another leader", is_elsewhere).unwrap();
    team.bed.host(1).start_daemon().unwrap();
    let lost = team.bed.host(leader(&team.bed).unwrap());
    tab.open(&format!("node/{}", lost.name()));
    tab.shows_in("main .badge.good", "ready");

    lost.power_off().unwrap();
    tab.shows_in("main .badge.bad", "unreachable");
    tab.wait_until("!document.querySelector('main .bar')");
}

#[test]
fn lost_hosts_show_and_their_volumes_are_restored() {
    with_console("losses", 3, |tab, team, _| {
        drain_shows_its_effects(tab);
        backup_opens_next_to_production(tab);

        let holder = team.bed.host(3);
        holder.power_off().unwrap();
        tab.open("");
        tab.shows_in("[aria-label=Nodes] .state.bad", "unreachable");
        restore_names_every_volume(tab, team);

        team.bed.host(2).power_off().unwrap();
        tab.open("");
        tab.shows("the states below are unknown");
        tab.wait_until("!document.querySelector('[aria-label=Nodes] .state.good')");
    });
}

fn drain_shows_its_effects(tab: &mut ConsoleTab) {
    tab.open("node/node-3");
    tab.activate("Drain");
    tab.shows_in("dialog .steps", "shop-web-1");
    tab.shows_in("dialog .steps", "shop-counter");
    tab.activate("Cancel");
}

fn backup_opens_next_to_production(tab: &mut ConsoleTab) {
    tab.open("deployment/shop/backups");
    tab.confirm("Open");
    tab.shows_in("h1", "shop.rehearsal-");
    tab.shows("1 of 1 ready");

    let replica = tab
        .browser
        .evaluate("document.querySelector('td a').innerText");
    tab.open_shell(replica.as_str().unwrap());
    tab.enter("cat /data/index.html");
    tab.shows_in("#terminal", "saved order");
    tab.browser.evaluate("history.back()");
    tab.confirm("Close");
    tab.shows_in("h1", "shop");
}

fn restore_names_every_volume(tab: &mut ConsoleTab, team: &Team) {
    tab.open("deployment/shop/backups");
    tab.activate("Restore");
    tab.shows_in("dialog .steps", "volume data");
    tab.shows_in("dialog .steps", "volume uploads");
    tab.shows_in("dialog .steps", "set aside on node-3");
    tab.activate("Restore");
    team.run(SCRIPT, "site_has_saved_order");
}

#[test]
fn plans_tell_the_truth_about_commits() {
    with_console("commits", 1, |tab, team, _| {
        tab.open("node/node-1");
        tab.activate("Drain");
        tab.shows_in("dialog .refusal", "the last node");
        tab.activate("Cancel");

        tab.open("deployment/shop");
        tab.activate("Deploy");
        tab.shows_in("dialog", "Nothing to do");
        tab.activate("Cancel");

        team.run(SCRIPT, "push_failing_migration");
        tab.shows("rolled back");
        tab.activate("Deploy");
        tab.shows_in("dialog .steps", "Migrate");
        tab.wait_until("!document.querySelector('dialog .caution')");
        tab.activate("Cancel");

        team.run(SCRIPT, "push_invalid_commit");
        tab.activate("Variables");
        tab.activate("Add variable");
        tab.enter("OTHER");
        tab.shows_in("dialog .steps", "it was rejected, and is tried again");
    });
}
