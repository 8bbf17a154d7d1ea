//! Debian's PostgreSQL in an image that declares a volume for its data, as the official one does.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::bed::{Bed, Host};
use crate::debian_image::DebianImage;
use crate::project::Project;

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
pub fn programs() -> Result<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").context("PostgreSQL is not installed")?;
    let programs = versions.flatten().map(|version| version.path().join("bin"));
    let newest = programs.filter(|path| path.join("postgres").exists()).max();
    newest.context("the PostgreSQL server is not installed")
}

/// Pushes the image to the registry of a test cluster and returns its reference.
pub fn push_image(bed: &Bed, project: &Project) -> Result<String> {
    let programs = programs()?;
    let installed = programs.parent().context("a directory of programs")?;
    let version = installed.file_name().context("a version")?;
    let image = DebianImage::new(project, "postgres")?;
    image.copy(installed)?;
    image.copy(&Path::new("/usr/share/postgresql").join(version))?;
    for program in [
        "bin/postgres",
        "bin/psql",
        "bin/pg_dump",
        "lib/dict_snowball.so",
    ] {
        image.copy_libraries(&installed.join(program))?;
    }
    let environment = format!(
        "ENV PATH={}:/bin PGHOST=/tmp PGDATA={DATA}",
        programs.display()
    );
    image.push(bed, "postgres", DATA, START, &environment)
}

/// Returns the rows of a statement, through a published port of a node.
pub fn query(host: &Host, port: u16, statement: &str) -> Result<String> {
    // Without a standby, a connection that is open when its host is lost gets no reset.
    let mut psql = Command::new("timeout");
    psql.arg("60").arg(programs()?.join("psql"));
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

/// Runs pgbench through a published port of a node, and returns its report.
pub fn pgbench(host: &Host, port: u16, arguments: &[&str]) -> Result<String> {
    let address = format!("host={} port={port} user=postgres", host.address());
    let mut pgbench = Command::new(programs()?.join("pgbench"));
    pgbench.args(arguments).arg(address);

    let output = host.enter(|| pgbench.output())??;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "pgbench {arguments:?}: {stderr}");
    Ok(String::from_utf8(output.stdout)?)
}
