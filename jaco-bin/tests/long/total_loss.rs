//! The Django stack returns from its store on three bare hosts: `make check NAME=restore`.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Instant;

use jaco_testkit::bed::{Bed, Machine};

use crate::store;
use crate::support::bed;
use crate::support::guides::Reader;
use crate::support::laptop::Laptop;
use crate::support::operator::operate;
use crate::support::packages::package;
use crate::support::ssh::authorize;

const ROWS: usize = 50;

#[test]
#[ignore = "needs a Debian root: make check NAME=restore"]
fn django_returns_from_a_directory() {
    let bed = bed("lossdir", 6);

    lose_and_restore(
        &bed,
        store_folder(&bed).to_str().unwrap(),
        "/var/backups/jaco",
    );
}

#[test]
#[ignore = "needs a Debian root: make check NAME=restore"]
fn django_returns_from_a_bucket() {
    let bed = bed("losss3", 6);
    let (address, _) = bed.registry().address().rsplit_once(':').unwrap();
    let listener = bed
        .switch()
        .enter(|| TcpListener::bind((address, 0)).unwrap())
        .unwrap();
    let endpoint = listener.local_addr().unwrap();
    let objects = tempfile::tempdir().unwrap();
    store::serve(listener, objects.path());

    let (user, _) = store::USER;
    let bucket = format!("s3://kept/all --access-key {user} --endpoint http://{endpoint}");
    lose_and_restore(&bed, &bucket, &bucket);
}

fn store_folder(bed: &Bed) -> PathBuf {
    let folder = bed.host(1).directory().with_file_name("store");
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Takes the arguments for the store on the old hosts and on the new ones.
fn lose_and_restore(bed: &Bed, old_store: &str, new_store: &str) {
    let laptop = Laptop::new(bed);
    let password = laptop.home.path("store-password");
    let (_, secret) = store::USER;
    let jaco = |line: &str| {
        let (code, output, errors) = laptop.jaco(&Vec::from_iter(line.split(' ')), secret);
        assert_eq!(code, 0, "{line}: {output}{errors}");
        output
    };

    bed.form_cluster_of(3).unwrap();
    let folder = laptop.home.dir().to_owned();
    let line = format!("echo {secret} | jaco backup store {old_store} --save-password {password}");
    Reader { folder }.types(bed.host(1), &line).unwrap();
    operate(bed, &laptop.home, "django", "main");

    let (file, _) = package(bed);
    let boot = |host| Machine::boot_with_store(host, bed.registry().address(), &store_folder(bed));
    let machines = Vec::from_iter(bed.hosts()[3..].iter().map(|host| boot(host).unwrap()));
    let logins = Vec::from_iter(
        machines
            .iter()
            .map(|machine| format!("root@{}", machine.address())),
    );
    authorize(&laptop, &machines);

    let start = Instant::now();
    jaco(&format!(
        "cluster up {} --yes --package {}",
        logins.join(" "),
        file.display()
    ));
    println!("jaco cluster up took {} s", start.elapsed().as_secs());

    // The old daemons ran as root, unlike those of the package.
    machines[0]
        .shell("chown -R jaco: /var/backups/jaco")
        .unwrap();
    print!(
        "{}",
        jaco(&format!(
            "backup restore-cluster {new_store} --password-file {password}"
        ))
    );

    verify(&laptop, &machines);
    assert!(jaco("env list django --show-secrets").contains("production-password"));
}

fn verify(laptop: &Laptop, machines: &[Machine]) {
    let query = "SELECT id, file FROM gallery_upload ORDER BY id";
    let (_, rows, errors) = laptop.jaco(
        &["exec", "django/postgres", "--", "psql", "-Atc", query],
        "",
    );
    assert_eq!(rows.lines().count(), ROWS, "{errors}");
    assert_eq!(rows, fs::read_to_string(laptop.home.path("rows")).unwrap());

    for (number, machine) in (1..=ROWS).zip(machines.iter().cycle()) {
        let get = |path: &str| {
            machine
                .shell(&format!(
                    "curl -fsS -H 'Host: gallery.test' http://127.0.0.1{path}"
                ))
                .unwrap()
        };
        let path = format!("/media/{number}.txt");

        assert!(get("/").contains(&path), "{path}");
        assert_eq!(get(&path).trim(), format!("row {number}"));
    }
}
