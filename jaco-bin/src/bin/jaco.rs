//! The `jaco` command-line client.

use std::process::ExitCode;

use jaco_bin::cli::{complete, run};

fn main() -> ExitCode {
    complete();
    ExitCode::from(run(std::env::args_os()))
}
