//! Follows the guides to backups and previews of databases word by word. The images have Debian's
//! programs, with the paths, users and first start of the official images.

use std::fs;
use std::os::unix::fs::chown;
use std::path::Path;

use anyhow::{Context, Result};
use jaco_testkit::bed::{Bed, SOON, install, poll_until};
use jaco_testkit::project::Project;

use crate::support::bed;
use crate::support::debian_image::DebianImage;
use crate::support::guides::{Reader, blocks};

/// Starts as `postgres:18` does: it leaves root, creates `PGDATA` below the volume, and runs a
/// temporary server without TCP. Only connections from other hosts need the password.
const START_POSTGRES: &str = r#"#!/bin/sh -e
[ "$(id -u)" != 0 ] || exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0"

if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "${POSTGRES_PASSWORD:?}" >/tmp/password
    initdb --no-sync --encoding UTF8 --pwfile /tmp/password
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"

    pg_ctl start --options "-c listen_addresses=''"
    [ -z "$POSTGRES_DB" ] || createdb "$POSTGRES_DB"
    pg_ctl stop
fi
exec postgres
"#;

/// Starts as `mysql` does: a client with the service's variables sets the password, on a temporary
/// server without TCP. That login fails if `MYSQL_PWD` is set, and is never repeated.
const START_MYSQL: &str = r#"#!/bin/sh -e
[ "$(id -u)" != 0 ] || exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0"

options='--no-defaults --datadir=/var/lib/mysql --innodb-log-file-size=8M'
if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db $options --basedir=/usr --auth-root-authentication-method=normal \
        --skip-name-resolve --skip-test-db
    mariadbd $options --skip-networking &
    until [ -S "$MYSQL_UNIX_PORT" ]; do sleep 0.2; done

    mysql -u root -e "CREATE DATABASE $MYSQL_DATABASE;
        ALTER USER root@localhost IDENTIFIED BY '${MYSQL_ROOT_PASSWORD:?}'; SHUTDOWN"
    wait
fi
exec mariadbd $options
"#;

/// Leaves private data in a table, in the history of `psql`, and where `pg_upgrade` leaves it.
const WRITE_PRIVATE_DATA: &str = r#"
jaco apply jaco.yaml --wait
jaco exec shop/postgres -- psql shop -c \
    "CREATE TABLE customers AS SELECT 1 AS id, 'private-person@mail.test' AS email"
jaco exec shop/postgres -- sh -ec \
    'cd; mkdir -p 17/docker; echo private-person | tee .psql_history 17/docker/rows'
jaco backup create shop
"#;

fn image(project: &Project, name: &str, programs: &[&str]) -> Result<DebianImage> {
    let image = DebianImage::new(project, name)?;
    for program in programs.iter().map(Path::new) {
        image.copy(program)?;
        image.copy_libraries(program)?;
    }
    Ok(image)
}

/// Pushes `base` with the users of an official image: it starts as root, and the home of the
/// database's user is the volume.
fn push_with_root(
    bed: &Bed,
    project: &Project,
    base: &str,
    user: &str,
    home: &str,
) -> Result<String> {
    let users = format!("root:x:0:0::/:/bin/sh\n{user}:x:999:999::{home}:/bin/sh\n");
    let dockerfile = format!("FROM {base}\nCOPY passwd /etc/passwd\nUSER root\n");
    project.write("with-root/passwd", &users)?;
    project.write("with-root/Dockerfile", &dockerfile)?;

    let host = bed.host(1);
    let image = bed.image(&format!("{user}:root"));
    host.docker_text(&["build", "--tag", &image, &project.path("with-root")])?;
    host.docker_text(&["push", "--quiet", &image])?;
    Ok(image)
}

fn push_postgres(bed: &Bed, project: &Project) -> Result<String> {
    let installed = fs::read_dir("/usr/lib/postgresql")?
        .flatten()
        .map(|version| version.path())
        .max()
        .context("PostgreSQL is not installed")?;

    let image = image(project, "postgres", &["/usr/bin/setpriv"])?;
    image.copy(&installed)?;
    image.copy(Path::new("/usr/share/postgresql"))?;
    for program in ["bin/postgres", "bin/psql", "bin/pg_dump"] {
        image.copy_libraries(&installed.join(program))?;
    }
    let sockets = project.path("image-postgres/var/run/postgresql");
    fs::create_dir_all(&sockets)?;
    chown(sockets, Some(999), Some(999))?;

    let home = "/var/lib/postgresql";
    let environment = format!(
        "ENV PATH={}/bin:/bin PGDATA={home}/18/docker",
        installed.display()
    );
    let base = image.push(bed, "postgres", home, START_POSTGRES, &environment)?;
    push_with_root(bed, project, &base, "postgres", home)
}

fn push_mysql(bed: &Bed, project: &Project) -> Result<String> {
    let programs = [
        "/usr/sbin/mariadbd",
        "/usr/bin/mysql",
        "/usr/bin/mysqldump",
        "/usr/bin/setpriv",
        "/usr/bin/my_print_defaults",
        "/usr/bin/resolveip",
    ];
    let image = image(project, "mariadb", &programs)?;
    image.copy(Path::new("/usr/bin/mariadb-install-db"))?;
    image.copy(Path::new("/usr/share/mysql"))?;
    let environment = "ENV PATH=/bin:/usr/bin:/usr/sbin MYSQL_UNIX_PORT=/tmp/mysql.sock";
    let home = "/var/lib/mysql";
    let base = image.push(bed, "mysql", home, START_MYSQL, environment)?;
    push_with_root(bed, project, &base, "mysql", home)
}

fn push_app(bed: &Bed, project: &Project) -> Result<String> {
    let start = "#!/bin/sh\ntrap exit TERM\nwhile sleep 0.2; do :; done\n";
    let image = image(project, "app", &["/usr/bin/sqlite3"])?;
    image.push(bed, "app", "/data", start, "ENV PATH=/bin:/usr/bin")
}

#[test]
fn each_guide_ends_with_the_restored_data() {
    for package in ["mariadb-server-core", "mariadb-client", "sqlite3"] {
        install(package).unwrap();
    }
    let bed = bed("dguides", 2);
    bed.form_cluster().unwrap();
    let (host, project) = (bed.host(1), Project::new("dguides").unwrap());
    let app = push_app(&bed, &project).unwrap();
    let store = host.directory().join("backups");
    let reader = Reader {
        folder: project.dir().to_owned(),
    };
    let set_store = blocks("volume-backups.md", "sh").remove(0);
    let set_store = set_store.replace("/var/backups/jaco", store.to_str().unwrap());
    reader.types(host, &set_store).unwrap();
    for (guide, public, image) in [
        (
            "postgresql",
            "postgres:18",
            push_postgres(&bed, &project).unwrap(),
        ),
        ("mysql", "mysql:8.4", push_mysql(&bed, &project).unwrap()),
        ("sqlite", "registry.example.com/notes:1", app.clone()),
        ("uploads", "registry.example.com/gallery:1", app),
    ] {
        let page = format!("backups/{guide}.md");
        let reader = Reader {
            folder: project.dir().join(guide),
        };
        for (name, text) in ["compose.yaml", "jaco.yaml"]
            .into_iter()
            .zip(blocks(&page, "yaml"))
        {
            (project.write(&format!("{guide}/{name}"), &text.replace(public, &image))).unwrap();
        }
        let outputs = blocks(&page, "sh").into_iter();
        let outputs: Vec<_> = outputs
            .map(|block| reader.types(host, &block).unwrap())
            .collect();
        let last = outputs.last().unwrap();
        assert!(last.trim_end().ends_with("still here"), "{guide}: {last}");
    }
}

#[test]
fn preview_of_postgres_gets_no_private_file() {
    let bed = bed("dscrub", 1);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let project = Project::new("dscrub").unwrap();
    let store = host.directory().join("backups");
    host.jaco_text(&["backup", "store", store.to_str().unwrap()])
        .unwrap();

    let image = push_postgres(&bed, &project).unwrap();
    let compose = format!(
        "volumes: {{postgres: {{}}}}
services:
  postgres:
    image: {image}
    user: postgres
    environment: {{POSTGRES_PASSWORD: change-me, POSTGRES_DB: shop}}
    volumes: ['postgres:/var/lib/postgresql']
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 1m}}
"
    );
    let rules = blocks("previews.md", "yaml")[..2].concat();
    let jaco = format!("deployment: shop\nbackup: '0 0 1 1 *'\n{rules}");
    project.write("shop/compose.yaml", &compose).unwrap();
    project.write("shop/jaco.yaml", &jaco).unwrap();
    project.write("shop/.env.preview", "").unwrap();

    let reader = Reader {
        folder: project.dir().join("shop"),
    };
    reader.types(host, WRITE_PRIVATE_DATA).unwrap();
    reader.types(host, "jaco preview up pr-12").unwrap();

    let run = |target: &str, line: &str| {
        host.jaco_text(&["exec", target, "--", "sh", "-c", line])
            .unwrap()
    };
    let query = "PGPASSWORD=preview psql -h postgres -At -c 'SELECT email FROM customers' shop";
    assert_eq!(run("shop.pr-12/postgres", query).trim(), "1@example.com");

    let search = "grep -rl private-person /var/lib/postgresql || test $? = 1";
    assert!(run("shop/postgres", search).contains(".psql_history"));
    assert_eq!(run("shop.pr-12/postgres", search), "");

    poll_until(SOON, "the copy is deleted", || {
        !host
            .docker_text(&["volume", "ls"])
            .unwrap()
            .contains("scratch")
    })
    .unwrap();
}
