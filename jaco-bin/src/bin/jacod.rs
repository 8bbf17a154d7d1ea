//! The `jacod` daemon, which runs on every host.

use std::process::ExitCode;

use clap::Parser;
use jaco_bin::daemon::allocator::DaemonAllocator;
use jaco_bin::daemon::lifecycle::{Args, DaemonError, run};
use jaco_core::error::ErrorCode;

#[global_allocator]
static ALLOCATOR: DaemonAllocator = DaemonAllocator;

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(DaemonError::Config(report)) => {
            for violation in &report.violations {
                let place = violation
                    .span
                    .map(|span| format!(":{}:{}", span.line, span.column));
                let code = violation.code;
                let file = &violation.file;
                let place = place.unwrap_or_default();
                eprintln!("Error: {code}: {file}{place}: {}", violation.message);
            }
            eprintln!("hint: {}", ErrorCode::ConfigInvalid.hint());
            ExitCode::from(2)
        }
        Err(DaemonError::Run(error)) => {
            eprintln!("Error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
