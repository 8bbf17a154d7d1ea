//! `jaco exec` and `jaco run`: run a command in a container, with or without a terminal.

use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;

use async_trait::async_trait;
use crossterm::terminal;
use futures::StreamExt;
use jaco_client::{messages, platform};
use jaco_core::error::Error;
use jaco_core::ports::container_exec::{ExecInput, ExecInputs, TerminalSize};
use tokio::sync::{mpsc, oneshot};

use super::opened_backup::with_copy;
use super::{target, waiting};
use crate::args::{Exec, ProcessArgs, RunArgs, WaitArgs};
use crate::connection::{client, with_retries};
use crate::{Context, Failure, exit, printer};

/// Maximum number of bytes per read from standard input.
const CHUNK_BYTES: usize = 32 << 10;

/// Keyboard input and terminal resize events.
struct TerminalInput(mpsc::Receiver<ExecInput>);

#[async_trait]
impl ExecInputs for TerminalInput {
    async fn next(&mut self) -> Option<ExecInput> {
        self.0.recv().await
    }
}

/// A guard that keeps the terminal in raw mode, so that every key reaches the command.
struct RawMode;

impl RawMode {
    fn new() -> Result<Self, Failure> {
        terminal::enable_raw_mode().map_err(Error::internal)?;
        Ok(Self)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _ = terminal::disable_raw_mode();
    }
}

pub(crate) async fn exec(context: &Context, mut args: Exec) -> Result<(), Failure> {
    let target = target::container(context, &args.target).await?;
    if args.command.is_empty() {
        args.command.push("sh".to_owned());
    }

    let run = async |target| attach(context, start(target, args.process, args.command)?).await;

    if args.backup.is_given() {
        with_copy(context, &target, &args.backup, run).await
    } else {
        run(target).await
    }
}

pub(crate) async fn run(context: &Context, args: RunArgs) -> Result<(), Failure> {
    let target = target::container(context, &args.target).await?;
    if args.now {
        return run_now(context, &target, args.waiting).await;
    }

    if args.cancel {
        for id in args.command {
            cancel(context, &target, id).await?;
        }
        return Ok(());
    }

    let start = messages::ExecStart {
        one_off: true,
        entrypoint: args
            .entrypoint
            .as_deref()
            .map_or(Ok(Vec::new()), entrypoint)?,
        ..start(target, args.process, args.command)?
    };
    if args.detach {
        detach(context, start).await
    } else {
        attach(context, start).await
    }
}

fn start(
    target: String,
    process: ProcessArgs,
    command: Vec<String>,
) -> Result<messages::ExecStart, Error> {
    if process
        .workdir
        .as_ref()
        .is_some_and(|path| !path.starts_with('/'))
    {
        return Err(Error::invalid(
            "--workdir",
            "--workdir must be an absolute path, such as /app",
        ));
    }

    Ok(messages::ExecStart {
        target,
        command,
        user: process.user.unwrap_or_default(),
        environment: process.env.into_iter().collect(),
        working_dir: process.workdir.unwrap_or_default(),
        ..messages::ExecStart::default()
    })
}

/// Splits `--entrypoint` as a shell would. As in Docker's API, one empty word means none.
fn entrypoint(text: &str) -> Result<Vec<String>, Error> {
    match shlex::split(text) {
        Some(words) if words.is_empty() => Ok(vec![String::new()]),
        Some(words) => Ok(words),
        None => Err(Error::invalid(
            "--entrypoint",
            "--entrypoint has a quote that is not closed",
        )),
    }
}

/// Starts a run without a client, and waits until its container has started.
async fn detach(context: &Context, start: messages::ExecStart) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let started = with_retries(|| client.run_detached(start.clone())).await?;

    let id = &started.replica;
    context.printer.document(&started, |_| format!("{id}\n"))?;
    context.printer.note(&format!(
        "Follow it with `jaco logs {id} --follow`; `jaco ps` shows its result"
    ));
    Ok(())
}

async fn cancel(context: &Context, target: &str, replica: String) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = messages::CancelRunRequest {
        deployment: target::target(Some(target)).0,
        replica,
    };

    let cancelled = with_retries(|| client.cancel_run(request.clone())).await?;
    context
        .printer
        .document(&cancelled, |run| format!("Stopping {}\n", run.replica))
}

async fn run_now(context: &Context, target: &str, wait: WaitArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let (deployment, service) = target.split_once('/').unwrap_or((target, ""));
    let request = messages::RunRequest {
        deployment: deployment.to_owned(),
        service: service.to_owned(),
    };
    let started = with_retries(|| client.run_now(request.clone())).await?;

    let id = &started.replica;
    context
        .printer
        .document(&started, |_| format!("Started {id}\n"))?;
    waiting::for_run(context, deployment, id, wait).await
}

/// Starts a command, attaches to it and exits with its exit code.
async fn attach(context: &Context, mut start: messages::ExecStart) -> Result<(), Failure> {
    let has_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    let (sender, inputs) = mpsc::channel(1);
    let size = has_terminal.then(size).flatten();
    start.terminal = size.map(|size| messages::TerminalSize {
        rows: size.rows.into(),
        columns: size.columns.into(),
    });

    let client = client(&context.global)?;
    let mut output = Box::pin(client.exec(start, Box::new(TerminalInput(inputs))).await?);
    let mut next = output.next().await;

    // Read input only once the command is running. Earlier input may be a passphrase for `ssh`, or
    // Ctrl-C during a long pull.
    let mut read_error = read_input(sender.clone());
    if has_terminal {
        follow_size(sender)?;
    } else {
        // The input stream ends when the last sender is dropped.
        drop(sender);
    }

    let raw = has_terminal.then(RawMode::new).transpose()?;
    while let Some(part) = next {
        let part = part?;
        if let Some(code) = part.exit_code {
            drop(raw);

            // The command has taken the failure for the end of its input.
            if let Ok(error) = read_error.try_recv() {
                return Err(exit::file("read", Path::new("standard input"), &error));
            }

            return match u8::try_from(code) {
                Ok(0) => Ok(()),
                Ok(code) => Err(Failure::Silent(code)),
                Err(_) => Err(Failure::Silent(1)),
            };
        }

        if part.stderr {
            // The output must be complete even if nothing reads the messages.
            let _ = io::stderr().write_all(&part.data);
        } else {
            printer::out_bytes(&part.data)?;
        }
        next = output.next().await;
    }

    Err(Error::internal("the command finished without an exit code").into())
}

/// Reads standard input on a detached thread, because a blocking read cannot be cancelled. Returns
/// the receiver of the error that ends the input early.
fn read_input(sender: mpsc::Sender<ExecInput>) -> oneshot::Receiver<io::Error> {
    let (failed, read_error) = oneshot::channel();

    std::thread::spawn(move || {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let data = match io::stdin().read(&mut chunk) {
                Ok(0) => return,
                Ok(count) => chunk[..count].to_vec(),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return drop(failed.send(error)),
            };
            if sender.blocking_send(ExecInput::Data(data)).is_err() {
                return;
            }
        }
    });
    read_error
}

fn follow_size(sender: mpsc::Sender<ExecInput>) -> Result<(), Failure> {
    let mut changes = platform::resizes().map_err(Error::internal)?;
    tokio::spawn(async move {
        // The size may have changed during the image pull.
        let mut has_changed = true;
        while has_changed {
            if let Some(size) = size()
                && sender.send(ExecInput::Resize(size)).await.is_err()
            {
                return;
            }
            has_changed = changes.next().await.is_some();
        }
    });
    Ok(())
}

fn size() -> Option<TerminalSize> {
    let (columns, rows) = terminal::size().ok()?;
    Some(TerminalSize { rows, columns })
}
