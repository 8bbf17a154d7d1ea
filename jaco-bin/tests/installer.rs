//! A release's `install.sh` against a web server on loopback. Small scripts replace `jaco`.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use jaco_testkit::project::Project;

use crate::support::releases::{serve, shell};

const RELEASES: &str = r#"
    mkdir good
    for kind in linux-amd64 linux-arm64 darwin-arm64; do
        printf '#!/bin/sh\necho %s\n' $kind >good/jaco-v1.2.3-cli-$kind
    done
    for name in ours theirs; do minisign -G -W -p $name.pub -s $name.key; done
    MINISIGN_KEY=ours.key $PACKAGING/sign.sh 1.2.3 good
    cp -r good changed && echo 'echo changed' >>changed/jaco-v1.2.3-cli-linux-amd64
    cp -r changed forged && MINISIGN_KEY=theirs.key $PACKAGING/sign.sh 1.2.3 forged
"#;

struct Server {
    project: Project,
    url: String,
}

impl Server {
    fn start(name: &str) -> Self {
        let project = Project::new(name).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        shell(
            project.dir(),
            &format!("export JACO_RELEASE_URL={url}/good {RELEASES}"),
        );
        serve(listener, project.dir().to_owned());
        Self { project, url }
    }

    /// Runs the real script on a machine that has only basic tools and `tools`. Returns the output
    /// of the installed program, or the script's errors.
    fn install(&self, uname: &str, tools: &str, mirror: Option<&str>) -> Result<String, String> {
        let (system, machine) = uname.split_once(' ').unwrap();
        let prepare = format!(
            "rm -rf tools prefix; mkdir tools
             for tool in awk curl cut grep install mkdir mktemp mv rm sed tail {tools}; do
                 ln -s $(command -v $tool) tools
             done
             echo '[ $1 = -s ] && echo {system} || echo {machine}' >tools/uname
             chmod +x tools/uname"
        );
        shell(self.project.dir(), &prepare);
        let output = Command::new("/bin/sh")
            .arg("-s")
            .args(mirror.map(|name| format!("{}/{name}/", self.url)))
            .stdin(fs::File::open(self.project.path("good/install.sh")).unwrap())
            .env_clear()
            .env("PATH", self.project.path("tools"))
            .env("JACO_PREFIX", self.project.path("prefix"))
            .output()
            .unwrap();
        let installed = Command::new(self.project.path("prefix/bin/jaco")).output();
        assert_eq!(output.status.success(), installed.is_ok(), "{output:?}");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        installed
            .map(|it| text(&it.stdout))
            .map_err(|_| text(&output.stderr))
    }
}

#[test]
fn installer_picks_the_binary_for_the_platform() {
    let server = Server::start("installer-machines");
    let install = |uname| server.install(uname, "shasum", None);
    assert_eq!(install("Linux aarch64").unwrap(), "linux-arm64");
    assert_eq!(install("Darwin arm64").unwrap(), "darwin-arm64");
    for (uname, reason) in [
        ("Darwin x86_64", "has no jaco-v1.2.3-cli-darwin-amd64"),
        ("Linux riscv64", "not on riscv64"),
        ("FreeBSD amd64", "for Linux and macOS"),
    ] {
        let error = install(uname).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn installer_rejects_a_tampered_mirror_with_each_verifier() {
    let server = Server::start("installer-mirrors");
    for tools in ["sha256sum minisign", "sha256sum openssl", "shasum"] {
        let install = |mirror| server.install("Linux x86_64", tools, Some(mirror));
        assert_eq!(install("good").unwrap(), "linux-amd64");
        for (mirror, reason) in [
            ("changed", "checksum mismatch"),
            ("forged", "the signature of"),
            ("missing", "cannot download"),
        ] {
            let error = install(mirror).unwrap_err();
            assert!(error.contains(reason), "{tools}: {error}");
        }
    }
}
