//! The programs that `jacod` runs in helper containers. They are part of `jaco`, so that the daemon
//! does not carry their code and every upgrade brings them.

use std::ffi::OsString;

use jaco_adapters::docker::{
    GUARD_COMMAND, KILL_COMMAND, LIMIT_COMMAND, WORKER_COMMAND, run_guard, run_kill, run_limit,
};
use jaco_core::ports::volume_worker::tree_stream;

/// Runs the helper that the arguments name, if any, and returns its exit code.
pub(super) fn run(arguments: &[OsString]) -> Option<u8> {
    let outcome = match arguments.get(1)?.to_str()? {
        WORKER_COMMAND => jaco_restic::serve(),
        tree_stream::COMMAND => {
            let sent = jaco_restic::send_folder(&arguments[2..]);
            return Some(
                sent.inspect_err(|error| eprintln!("{error}"))
                    .is_err()
                    .into(),
            );
        }
        GUARD_COMMAND => tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .and_then(|runtime| runtime.block_on(run_guard())),
        KILL_COMMAND => {
            let pid = arguments.get(3)?.to_str()?.parse().ok()?;
            run_kill(arguments[2].to_str()?, pid)
        }
        LIMIT_COMMAND => {
            run_limit(arguments.get(2)?.to_str()?.parse().ok()?).map(|group| println!("{group}"))
        }
        _ => return None,
    };
    let outcome = outcome.inspect_err(|error| eprintln!("this helper of jacod failed: {error}"));
    Some(outcome.is_err().into())
}
