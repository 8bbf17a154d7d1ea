//! A cluster whose only way out is an HTTP proxy, with a private registry, S3 and git over HTTPS
//! and SSH. The console acts on each. The operator's steps are in `team/company.sh`.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use jaco_testkit::bed::install;

use crate::store;
use crate::support::builder;
use crate::support::console::Console;
use crate::support::console_tab::ConsoleTab;
use crate::support::team::Team;

const SCRIPT: &str = "company";
/// The address of the test cluster's switch.
const OUTSIDE: &str = "10.99.0.254";

#[test]
fn cluster_works_behind_a_proxy() {
    install("tinyproxy-bin").unwrap();
    install("openssh-server").unwrap();
    let git_root = tempfile::NamedTempFile::new().unwrap();
    let proxy = format!("http://{OUTSIDE}:3128");
    let bed = builder("company", 1)
        .environment("HTTP_PROXY", &proxy)
        .environment("HTTPS_PROXY", &proxy)
        .environment("GIT_SSL_CAINFO", git_root.path().to_str().unwrap())
        .build()
        .unwrap();

    bed.registry().restart_private().unwrap();
    bed.host(1).stop_engine().unwrap();
    bed.host(1).start_engine().unwrap();
    let team = Team::form(bed);
    fs::copy(team.bed.acme().root_file(), git_root.path()).unwrap();
    start_outside(&team);
    team.run(SCRIPT, "main");

    let console = Console::open(team.bed.host(1), &[]);
    let mut tab = ConsoleTab::start(&team.bed);
    tab.browser
        .visit(&format!("http://{}{}", console.address, console.path));
    sources_deploy(&mut tab, &team);
    private_image_is_updated(&mut tab);
    second_restore_is_refused(&mut tab, &team);

    team.run(SCRIPT, "damage_the_store");
    tab.shows_in("[aria-label='Backups of data'] .state.bad", "damaged");
}

/// Starts the proxy and the servers, and closes every other way to them. They end with the bed.
fn start_outside(team: &Team) {
    let (switch, home) = (team.bed.switch(), &team.home);
    let listener = switch.enter(|| TcpListener::bind((OUTSIDE, 9000)));
    store::serve(listener.unwrap().unwrap(), home.dir());

    let settings = format!("Port 3128\nPidFile \"{}\"\n", home.path("proxy.pid"));
    home.write("proxy.conf", &settings).unwrap();
    let mut start = Command::new("sh");
    start
        .arg("-ec")
        .arg("tinyproxy -c $1/proxy.conf; python3 $0 $1 $2/cert.pem $2/key.pem >$1/log 2>&1 &")
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/team/outside.py"
        ))
        .arg(home.dir())
        .arg(team.bed.acme().root_file().parent().unwrap())
        .envs(team.bed.host(1).environment());
    assert!(switch.enter(|| start.status()).unwrap().unwrap().success());

    let (_, registry) = team.bed.registry().address().split_once(':').unwrap();
    switch
        .nft(&format!(
            "table inet company {{ chain input {{
                type filter hook input priority 0
                iif != lo ct state new tcp dport != {{ 53, 3128, {registry} }} reject with tcp reset
            }}; }}"
        ))
        .unwrap();
}

fn sources_deploy(tab: &mut ConsoleTab, team: &Team) {
    team.run(SCRIPT, "push_to_both");

    for name in ["shop", "blog"] {
        tab.open(&format!("deployment/{name}"));
        tab.shows_in("h1", name);
        tab.activate("Deploy");
        tab.shows_in("dialog .steps", "Second");
        tab.activate("Deploy");
        tab.shows(&format!("Deploying {name}"));
    }
    team.run(SCRIPT, "both_are_live");
}

fn private_image_is_updated(tab: &mut ConsoleTab) {
    tab.open("deployment/blog/services");
    tab.activate("Update image: web");
    let current = tab.browser.evaluate("document.activeElement.value");
    tab.insert(&current.as_str().unwrap().replace("sleep:1", "web:1"));
    tab.submit("Update");
    tab.wait_until("!document.querySelector('dialog[open]')");
    tab.shows("/web:1");
    tab.shows("1 of 1 ready");
}

fn second_restore_is_refused(tab: &mut ConsoleTab, team: &Team) {
    tab.open("deployment/shop/backups");
    tab.activate("Back up now: data");
    tab.activate("Back up");
    tab.shows_in("[aria-label='Backups of data'] .state.good", "tested");

    team.run(SCRIPT, "lose_orders");
    team.run(SCRIPT, "start_a_restore");
    tab.activate("Restore");
    tab.shows_in("dialog .refusal", "data is being restored");
    tab.activate("Cancel");
    team.run(SCRIPT, "orders_are_back");
}
