//! SSH access from the laptop to the machines.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use jaco_testkit::bed::Machine;

use super::laptop::Laptop;

/// SSH settings for the laptop and the machines that accept any host key.
pub const SSH: &str = "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n";

/// Authorises the laptop's key for root and two more users: `ops`, who has sudo, and `guest`, who
/// does not.
pub fn authorize(laptop: &Laptop, machines: &[Machine]) {
    let key = laptop.home.path("key");
    let mut make = Command::new("ssh-keygen");
    make.args(["-q", "-t", "ed25519", "-N", "", "-f", &key]);
    assert!(make.status().unwrap().success());
    let config = format!("{SSH}IdentityFile {key}\n");
    laptop.home.write("ssh_config", &config).unwrap();
    use_config(laptop, Path::new(&laptop.home.path("ssh_config")));
    let users = "for user in ops guest; do useradd --create-home --shell /bin/sh $user; done
                 echo 'ops ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/ops
                 for home in /root /home/ops /home/guest; do
                     mkdir -p $home/.ssh && cp /root/key.pub $home/.ssh/authorized_keys
                     chown -R --reference $home $home/.ssh && chmod -R go= $home/.ssh
                 done";
    for machine in machines {
        let public = format!("{key}.pub");
        machine.put(Path::new(&public), "/root/key.pub").unwrap();
        machine.shell(users).unwrap();
        // A login can block for minutes while systemd stops the previous login's user manager.
        let no_manager = "sed -i /pam_systemd/d /etc/pam.d/common-session";
        machine.shell(no_manager).unwrap();
    }
}

/// Sets the file that the laptop's `ssh` reads. The real one would read root's home directory.
pub fn use_config(laptop: &Laptop, config: &Path) {
    let config = config.display();
    let program = format!("#!/bin/sh\nexec /usr/bin/ssh -F {config} \"$@\"\n");
    laptop.home.write("bin/ssh", &program).unwrap();

    let mode = PermissionsExt::from_mode(0o755);
    fs::set_permissions(laptop.home.path("bin/ssh"), mode).unwrap();
}
