//! Backups and restores with a store that is damaged, full, unmounted or another's, and with
//! volumes that have vanished; and the owner of writable binds. The steps are in `volumes/`.

use std::fs;
use std::process::Command;

use jaco_testkit::bed::Bed;
use jaco_testkit::project::Project;

use crate::support::{bed, refusal, transcript};

fn run(name: &str, steps: &str) -> Bed {
    let bed = bed(name, 1);
    let disk = bed.host(1).daemon().data().with_file_name("disk");
    fs::create_dir_all(&disk).unwrap();

    let mut mount = Command::new("mount");
    mount
        .args(["-t", "tmpfs", "-o", "size=12m", "tmpfs"])
        .arg(disk);
    assert!(mount.status().unwrap().success());
    bed.form_cluster().unwrap();

    let project = Project::new(name).unwrap();
    project
        .write("env", include_str!("../../volumes/env.sh"))
        .unwrap();
    transcript::run(&bed, &project, steps);
    bed
}

#[test]
fn faults_of_the_store_never_cost_live_data() {
    let bed = run("storefault", include_str!("../../volumes/store.txt"));

    // The last step has moved the store here.
    let host = bed.host(1);
    fs::remove_dir_all(host.daemon().data().with_extension("store")).unwrap();
    let refused = refusal(host, &["backup", "list", "shop"]);
    assert_eq!(refused["code"], "volume_copy_failed");
}

#[test]
fn empty_volume_never_stands_in_for_data() {
    run("vanished", include_str!("../../volumes/vanished.txt"));
}

#[test]
fn commands_that_hang_fail_their_backup() {
    run("hanging", include_str!("../../volumes/hanging.txt"));
}

#[test]
fn writable_binds_belong_to_the_containers_user() {
    run("owned", include_str!("../../volumes/owners.txt"));
}

#[test]
fn disk_that_returns_during_a_restore_keeps_its_data() {
    let bed = bed("returned", 1);
    bed.form_cluster().unwrap();
    let (host, project) = (bed.host(1), Project::new("returned").unwrap());
    project
        .write("env", include_str!("../../volumes/env.sh"))
        .unwrap();

    // Docker starts with the volumes of `from`, and those that it had go to `to`.
    let swap_disk = |to: &str, from: &str| {
        let root = host.directory().join("docker");
        fs::rename(root.join("volumes"), root.join(to)).unwrap();
        fs::create_dir_all(root.join(from)).unwrap();
        fs::rename(root.join(from), root.join("volumes")).unwrap();
        host.start_engine().unwrap();
    };

    transcript::run(&bed, &project, BEFORE_THE_LOSS);
    host.stop_engine().unwrap();
    swap_disk("original", "empty");
    transcript::run(&bed, &project, STUCK_RESTORE);

    // The stop of Docker may have abandoned the restore already.
    host.stop_engine().unwrap();
    host.jaco(&["volume", "cancel", "shop/data"]).unwrap();
    swap_disk("substitute", "original");
    transcript::run(&bed, &project, AFTER_THE_RETURN);
}

/// The service has no network, because the restore would re-create it while Docker is stopping.
/// Docker can then keep half of a network, whose bridge it never creates again.
const BEFORE_THE_LOSS: &str = "
node-1$ jaco backup store $DATA.store; project shop \"backup: '0 0 1 1 *'\"
node-1$ sed -i 's/db: {/&network_mode: none, /' compose.yaml
node-1$ jaco apply jaco.yaml --wait; inside 'echo old >table'; jaco backup create shop
node-1$ inside 'echo new >table'
";

/// The restore creates its volume, and then waits to read a pipe in the place of the index.
const STUCK_RESTORE: &str = "
node-1~ jaco volume status
  is missing
node-1$ for file in $DATA.store/shop/*/index/*; do rm $file; mkfifo $file; done
node-1$ jaco backup restore shop/data --no-wait
node-1~ docker volume inspect jaco_shop_data
";

const AFTER_THE_RETURN: &str = "
node-1~ inside 'cat table'
  new
";
