//! The programs that `jacod` runs in helper containers. They are part of `jaco`, so that the daemon
//! does not carry their code and every upgrade brings them.

use std::ffi::OsString;

use jaco_adapters::docker::{GUARD_COMMAND, WORKER_COMMAND, run_guard};

/// Runs the helper that the arguments name, if any, and returns its exit code.
pub(in crate::cli) fn run(arguments: &[OsString]) -> Option<u8> {
    let outcome = match arguments.get(1)?.to_str()? {
        WORKER_COMMAND => jaco_restic::serve(),
        GUARD_COMMAND => {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            (runtime.enable_all().build()).and_then(|it| it.block_on(run_guard()))
        }
        _ => return None,
    };
    let outcome = outcome.inspect_err(|error| eprintln!("this helper of jacod failed: {error}"));
    Some(outcome.is_err().into())
}
