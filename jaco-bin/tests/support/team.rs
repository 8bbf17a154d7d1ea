//! A cluster with certificates, on which the scripts of `tests/team/` act as a team does.

use std::fs;
use std::process::Command;

use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/team");
/// The names below `example.com` that lead to the first host.
const NAMES: [&str; 6] = [
    "shop",
    "staging",
    "ops",
    "auth",
    "pr-12.preview",
    "pr-13.preview",
];

pub struct Team {
    pub home: Project,
    pub bed: Bed,
}

impl Team {
    pub fn form(bed: Bed) -> Self {
        let acme = super::use_test_ca(&bed);
        bed.form_cluster().unwrap();

        let address = bed.host(1).address();
        let mut hosts = "127.0.0.1 localhost\n".to_owned();
        for name in NAMES.map(|name| format!("{name}.example.com")) {
            acme.set_addresses(&name, &[address]).unwrap();
            hosts += &format!("{address} {name}\n");
        }

        let home = Project::new(&format!("team-{}", bed.name())).unwrap();
        home.write("hosts", &hosts).unwrap();
        home.write("root.pem", &acme.issuer_root().unwrap())
            .unwrap();
        Self { home, bed }
    }

    /// Runs a function of a script on the first host.
    pub fn run(&self, script: &str, function: &str) {
        let host = self.bed.host(1);
        let hosts = self.bed.hosts().iter();
        let addresses: Vec<String> = hosts.map(|host| host.address().to_string()).collect();

        let mut command = Command::new("unshare");
        command
            .args([
                "--mount",
                "bash",
                &format!("{SCRIPTS}/run.sh"),
                script,
                function,
            ])
            .env_clear()
            .envs(host.environment())
            .env("HOME", self.home.dir())
            .env("REGISTRY", self.bed.registry().address())
            .env("NODES", addresses.join(" "));

        let status = host.enter(|| command.status()).unwrap().unwrap();
        assert!(status.success(), "{function} of {script}.sh failed");
    }

    /// Returns a line that a script has left in the home directory.
    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.home.path(file))
            .unwrap()
            .trim()
            .to_owned()
    }

    /// Lets `pr-12` expire while the last host is down, and waits until no engine has any of it.
    pub fn expire_preview_without_its_node(&self, script: &str) {
        let remains = |host: &Host| {
            let lists: [&[&str]; 3] = [&["ps", "--all"], &["volume", "ls"], &["network", "ls"]];
            lists.map(|list| host.docker_text(list).unwrap().contains("pr-12"))
        };
        let last = self.bed.hosts().last().unwrap();
        assert_eq!(remains(last), [true; 3]);

        last.kill_daemon().unwrap();
        self.run(script, "expire");
        last.start_daemon().unwrap();

        for host in self.bed.hosts() {
            poll_until(SOON, "the removal of the preview", || {
                remains(host) == [false; 3]
            })
            .unwrap();
        }
    }
}
