//! Follows the guides to backups of databases word by word, with Debian's programs in place of the
//! public images.

use std::path::Path;

use anyhow::Result;
use jaco_testkit::bed::{Bed, install};
use jaco_testkit::project::Project;

use crate::support::debian_image::DebianImage;
use crate::support::guides::{Reader, blocks};
use crate::support::{bed, postgres};

const START_MARIADB: &str = "#!/bin/sh
options='--no-defaults --datadir=/var/lib/mysql --innodb-log-file-size=8M'
first=
if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db $options --basedir=/usr --auth-root-authentication-method=normal \
        --skip-name-resolve --skip-test-db || exit 1
    echo \"CREATE DATABASE $MARIADB_DATABASE;
        ALTER USER root@localhost IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';\" >/tmp/first.sql
    first=--init-file=/tmp/first.sql
fi
exec mariadbd $options --socket=/tmp/mysql.sock $first
";

fn image(project: &Project, name: &str, programs: &[&str]) -> Result<DebianImage> {
    let image = DebianImage::new(project, name)?;
    for program in programs.iter().map(Path::new) {
        image.copy(program)?;
        image.copy_libraries(program)?;
    }
    Ok(image)
}

fn push_mariadb(bed: &Bed, project: &Project) -> Result<String> {
    let programs = [
        "/usr/sbin/mariadbd",
        "/usr/bin/mariadb",
        "/usr/bin/mariadb-dump",
        "/usr/bin/my_print_defaults",
        "/usr/bin/resolveip",
    ];
    let image = image(project, "mariadb", &programs)?;
    image.copy(Path::new("/usr/bin/mariadb-install-db"))?;
    image.copy(Path::new("/usr/share/mysql"))?;
    let environment = "ENV PATH=/bin:/usr/bin:/usr/sbin MYSQL_UNIX_PORT=/tmp/mysql.sock";
    image.push(bed, "mysql", "/var/lib/mysql", START_MARIADB, environment)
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
            "postgres:17",
            postgres::push_image(&bed, &project).unwrap(),
        ),
        ("mysql", "mariadb:11", push_mariadb(&bed, &project).unwrap()),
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
        let outputs: Vec<_> = outputs.map(|it| reader.types(host, &it).unwrap()).collect();
        let last = outputs.last().unwrap();
        assert!(last.trim_end().ends_with("still here"), "{guide}: {last}");
    }
}
