//! Builds packages of the binaries under test, and lists their traces on a machine.

use std::path::PathBuf;
use std::process::Command;

use jaco_testkit::bed::{Bed, Machine};

/// Builds a Debian package, an RPM with the same file stem, and a tarball.
pub fn package(bed: &Bed) -> (PathBuf, PathBuf) {
    let output = bed.host(1).directory().join("dist");
    let binaries = super::binaries();
    let mut dist = Command::new("../packaging/dist.sh");
    dist.arg(binaries).arg(&output).env("COMPRESSION", "1");
    let packed = dist.output().unwrap();
    let printed = String::from_utf8_lossy(&packed.stderr);
    assert!(packed.status.success(), "{printed}");
    let files = output.read_dir().unwrap().map(|file| file.unwrap().path());
    let files: Vec<PathBuf> = files.collect();
    let ends = |end: &str| {
        let found = files
            .iter()
            .filter(|path| path.to_string_lossy().ends_with(end));
        found.max().unwrap().clone()
    };
    (ends(".deb"), ends(".tar.gz"))
}

/// Lists everything that JACO could leave behind on a machine. Empty tables are ignored, because
/// they have no effect.
pub fn traces(machine: &Machine) -> String {
    let list = "ip -o link show | cut -d: -f2; ip rule; ip route; nft list table inet jaco 2>&1; \
                iptables-save -t filter | grep '^-A'; iptables-save -t raw | grep '^-A'; \
                find / -xdev -name '*jaco*' ! -path '/root/*' ! -path '/var/lib/docker/*'; \
                getent passwd | cut -d: -f1; docker ps -aq; docker network ls --format '{{.Name}}'";
    machine.shell(list).unwrap()
}
