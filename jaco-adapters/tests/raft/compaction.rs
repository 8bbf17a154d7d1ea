//! The size of the log on disk.

use jaco_core::access::Author;
use jaco_core::cluster::Command;
use jaco_core::ports::Consensus;
use jaco_testkit::bed::{SOON, poll_ok};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::reads::only_voter;

#[test]
fn large_entries_do_not_accumulate() {
    let directory = TempDir::new().unwrap();
    let runtime = Runtime::new().unwrap();
    let log = runtime.block_on(only_voter(&directory));
    poll_ok(SOON, "the member leads", || {
        Ok(runtime.block_on(log.catch_up())?)
    })
    .unwrap();

    // A command is logged even if it is then rejected.
    let author = Author::Member("n1".into());
    for _ in 0..200 {
        let command = Command::ImagePush {
            image: "x".repeat(400_000),
            id: String::new(),
        };
        let applied = runtime.block_on(log.write_leading(&author, command));
        assert!(applied.unwrap().is_err());
    }

    let size = directory.path().join("log.redb").metadata().unwrap().len();
    assert!(size < 40_000_000, "80 MB of entries have left {size} bytes");
}
