//! Debian's PostgreSQL in an image that declares a volume for its data, as the official one does.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_testkit::bed::{Bed, Host};
use jaco_testkit::project::Project;

/// The path of the volume that the image declares.
pub const DATA: &str = "/var/lib/postgresql/data";

/// The image's start script. It runs `initdb` on an empty volume only.
const START: &str = "#!/bin/sh
[ -s /var/lib/postgresql/data/PG_VERSION ] ||
    initdb -D /var/lib/postgresql/data -A trust -U postgres --locale=C >/dev/null || exit 1
grep -q 0.0.0.0 /var/lib/postgresql/data/pg_hba.conf ||
    echo 'host all all 0.0.0.0/0 trust' >> /var/lib/postgresql/data/pg_hba.conf
exec postgres -D /var/lib/postgresql/data -c listen_addresses='*' -c unix_socket_directories=/tmp
";

/// Returns the `bin` folder of the newest PostgreSQL version on this machine.
fn programs() -> Result<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").context("PostgreSQL is not installed")?;
    let programs = versions.flatten().map(|version| version.path().join("bin"));
    let newest = programs.filter(|path| path.join("postgres").exists()).max();
    newest.context("the PostgreSQL server is not installed")
}

/// Pushes the image to the registry of a test cluster and returns its reference.
pub fn push_image(bed: &Bed, project: &Project) -> Result<String> {
    let (host, root) = (bed.host(1), project.dir().join("postgres"));
    let programs = programs()?;
    let installed = programs.parent().context("a directory of programs")?;
    let version = installed.file_name().context("a version")?;
    let share = Path::new("/usr/share/postgresql").join(version);
    copy(installed, &root)?;
    copy(&share, &root)?;
    copy(Path::new("/usr/bin/busybox"), &root)?;
    for library in libraries(installed)? {
        copy(&library, &root)?;
    }
    fs::create_dir_all(root.join("bin"))?;
    for tool in ["sh", "grep", "echo"] {
        symlink("/usr/bin/busybox", root.join("bin").join(tool))?;
    }
    for folder in ["tmp", "etc", &DATA[1..]] {
        fs::create_dir_all(root.join(folder))?;
    }
    let user = "postgres:x:999:999::/var/lib/postgresql:/bin/sh\n";
    fs::write(root.join("etc/passwd"), user)?;
    fs::write(root.join("start"), START)?;
    run("chmod", &["755", &text(&root.join("start"))])?;
    run("chmod", &["1777", &text(&root.join("tmp"))])?;
    run(
        "chown",
        &["-R", "999:999", &text(&root.join("var/lib/postgresql"))],
    )?;
    let (archive, image) = (project.path("postgres.tar"), bed.image("postgres:15"));
    run("tar", &["-cf", &archive, "-C", &text(&root), "."])?;
    let path = format!("ENV PATH={}:/bin", programs.display());
    let changes = [
        path.as_str(),
        &format!("VOLUME {DATA}"),
        "USER 999",
        "CMD [\"/start\"]",
    ];
    let mut import = vec!["import"];
    import.extend(changes.iter().flat_map(|change| ["--change", change]));
    import.extend([archive.as_str(), image.as_str()]);
    host.docker_text(&import)?;
    host.docker_text(&["push", "--quiet", &image])?;
    Ok(image)
}

/// Returns the rows of a statement, through a published port of a node.
pub fn query(host: &Host, port: u16, statement: &str) -> Result<String> {
    let mut psql = Command::new(programs()?.join("psql"));
    let address = format!(
        "host={} port={port} user=postgres connect_timeout=3",
        host.address()
    );
    psql.args([
        "-X",
        "-A",
        "-t",
        "-v",
        "ON_ERROR_STOP=1",
        "-c",
        statement,
        &address,
    ]);
    let output = host.enter(|| psql.output())??;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{statement}: {stderr}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Copies a file or directory to the same path below `root`, following symbolic links.
fn copy(from: &Path, root: &Path) -> Result<()> {
    let to = root.join(from.strip_prefix("/")?);
    fs::create_dir_all(to.parent().context("not the root")?)?;
    run("cp", &["-rL", &text(from), &text(&to)])
}

/// Returns the shared libraries of the server, its clients and its preloaded modules.
fn libraries(installed: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut found = BTreeSet::new();
    for program in [
        "bin/postgres",
        "bin/initdb",
        "bin/psql",
        "lib/dict_snowball.so",
    ] {
        let output = Command::new("ldd").arg(installed.join(program)).output()?;
        let listed = String::from_utf8(output.stdout)?;
        let paths = listed
            .split_whitespace()
            .filter(|word| word.starts_with('/'));
        found.extend(paths.map(PathBuf::from));
    }
    Ok(found)
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(program).args(arguments).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{program} {arguments:?}: {stderr}");
    Ok(())
}
