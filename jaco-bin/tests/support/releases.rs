//! Signed releases that the hosts of a test cluster can upgrade to.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use jaco_testkit::bed::Host;

pub const INSTALLED: &str = env!("CARGO_PKG_VERSION");
pub const SERVER: &str = "127.0.0.1:8000";

/// A directory of releases, built as a publisher would build them.
pub struct Releases {
    pub directory: PathBuf,
    pub version: String,
}

impl Releases {
    /// Packages the binaries under test, and a copy of them with a later version number.
    pub fn new(directory: PathBuf) -> Self {
        // The version is patched into the binaries, so it must keep its length.
        let version = format!("{}9", &INSTALLED[..INSTALLED.len() - 1]);
        let releases = Self { directory, version };
        let built = super::binaries();
        let script = format!(
            "minisign -G -W -p release.pub -s release.key
             minisign -G -W -p other.pub -s other.key
             mkdir later
             for program in jaco jacod; do
                 LC_ALL=C sed 's/{}/{}/g' {built}/$program > later/$program
             done
             chmod +x later/*
             export COMPRESSION=1
             $PACKAGING/dist.sh {built} installed
             MINISIGN_KEY=release.key $PACKAGING/dist.sh later good",
            INSTALLED.replace('.', r"\."),
            releases.version,
            built = built.display(),
        );
        releases.shell(&script);
        releases
    }

    /// Packages the binaries in `released`, and those under test as their upgrade.
    pub fn after(released: &Path, directory: PathBuf) -> Self {
        let version = INSTALLED.to_owned();
        let releases = Self { directory, version };

        releases.shell(&format!(
            "minisign -G -W -p release.pub -s release.key
             export COMPRESSION=1
             $PACKAGING/dist.sh {} installed
             MINISIGN_KEY=release.key $PACKAGING/dist.sh {} good",
            released.display(),
            super::binaries().display(),
        ));

        releases
    }

    /// Returns the Debian package to install before an upgrade.
    pub fn package(&self) -> PathBuf {
        self.package_in("installed")
    }

    /// Returns the Debian package of the valid release.
    pub fn next_package(&self) -> PathBuf {
        self.package_in("good")
    }

    fn package_in(&self, folder: &str) -> PathBuf {
        let packages = self.directory.join(folder).read_dir().unwrap();
        let mut packages = packages.map(|file| file.unwrap().path());
        let package = packages.find(|path| path.extension().is_some_and(|end| end == "deb"));
        package.unwrap()
    }

    fn shell(&self, script: &str) {
        shell(&self.directory, script);
    }

    /// Copies the valid release and tampers with the copy by running `script`.
    pub fn forge(&self, name: &str, script: &str) {
        self.shell(&format!("cp -r good {name}; cd {name}; {script}"));
    }

    /// Publishes a signed release whose daemon is the shell script `daemon`.
    pub fn publish(&self, name: &str, daemon: &str) {
        let release = self.name();
        self.shell(&format!(
            "mkdir -p {name}/{release}/usr/bin; cd {name}
             cat > {release}/usr/bin/jacod <<'END'
#!/bin/sh
[ \"$1\" != --version ] || exec echo jacod {}
{daemon}
END
             chmod +x {release}/usr/bin/jacod
             cp {release}/usr/bin/jacod {release}/usr/bin/jaco
             tar -czf {release}.tar.gz {release}
             sha256sum {release}.tar.gz > SHA256SUMS
             minisign -S -s ../release.key -m SHA256SUMS",
            self.version
        ));
    }

    pub fn name(&self) -> String {
        let architecture = Command::new("dpkg").arg("--print-architecture").output();
        let architecture = String::from_utf8(architecture.unwrap().stdout).unwrap();
        format!("jaco-v{}-linux-{}", self.version, architecture.trim())
    }

    /// Serves the releases on a host's loopback until the test ends.
    pub fn serve(&self, host: &Host) {
        let listener = host.enter(|| TcpListener::bind(SERVER).unwrap()).unwrap();
        serve(listener, self.directory.clone());
    }
}

/// Serves the files of a directory over HTTP until the test ends.
pub fn serve(listener: TcpListener, directory: PathBuf) {
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request = lines.next().unwrap_or_default();
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            let path = request.split(' ').nth(1).unwrap_or_default();
            let answer = match fs::read(directory.join(path.trim_start_matches('/'))) {
                Ok(file) => [b"HTTP/1.0 200 OK\r\n\r\n", &*file].concat(),
                Err(_) => b"HTTP/1.0 404 Not Found\r\n\r\n".to_vec(),
            };
            let _ = stream.write_all(&answer);
        }
    });
}

/// Runs a script in a directory; `$PACKAGING` is that folder of the repository.
pub fn shell(directory: &Path, script: &str) {
    fs::create_dir_all(directory).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-euc", script]).current_dir(directory);
    shell.env("PACKAGING", fs::canonicalize("../packaging").unwrap());
    let done = shell.output().unwrap();
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{errors}");
}
