//! Runs the helper that prints a folder or a volume for an import.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{ChildStdin, Command, Stdio};

use jaco_client::project::expand_home;
use jaco_core::error::Error;
use jaco_core::moving::stack::PlannedImport;
use jaco_core::node::containers::labels::HELPER_IMAGE;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_worker::tree_stream::{COMMAND, LIVE, READY, STILL};
use tokio::sync::oneshot;

use super::compose::docker;
use crate::{Failure, archive, exit};

/// The directories with the libraries that `jaco` needs.
const LIBRARIES: [&str; 3] = ["/usr", "/lib", "/lib64"];

/// The control of a running helper. If it is dropped before [`Self::finish`], the import fails.
pub(super) struct SenderControl {
    input: ChildStdin,
    ready: oneshot::Receiver<()>,
}

impl SenderControl {
    /// Waits for the end of the first copy. If the helper fails, only its archive reports that.
    pub(super) async fn ready(&mut self) {
        if (&mut self.ready).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Starts the copy of the last changes.
    pub(super) fn finish(&mut self) {
        let _ = self.input.write_all(b"\n");
    }
}

/// Starts a single copy of a folder.
pub(super) fn still(program: &Path, folder: &Path) -> Result<Box<dyn Archive>, Failure> {
    let (archive, _) = start(Command::new(program).args([COMMAND, STILL]).arg(folder))?;

    Ok(archive)
}

/// Starts the copy of data that is in use. In a container, the helper can read the files of all
/// users, as anyone can who runs docker compose.
pub(super) async fn live(
    program: &Path,
    import: &PlannedImport,
    in_container: bool,
) -> Result<(Box<dyn Archive>, SenderControl), Failure> {
    let folder = expand_home(&import.key);
    let source = match &import.volume {
        Some(volume) => format!("type=volume,volume-nocopy,source={volume}"),
        None if in_container => {
            let folder = std::path::absolute(&folder)
                .map_err(|error| exit::file("read", &folder, &error))?;
            format!("type=bind,\"source={}\"", folder.display())
        }
        None => {
            return start(
                Command::new(program)
                    .args([COMMAND, LIVE])
                    .arg(folder)
                    .args(&import.omitted),
            );
        }
    };

    let mut command = Command::new("docker");
    command
        .args([
            "run",
            "--rm",
            "--interactive",
            "--pull=never",
            "--network=none",
            "--log-driver=none",
        ])
        // The capability shows `trusted.*` attributes.
        .args(["--security-opt=label=disable", "--cap-add=SYS_ADMIN"])
        .arg(format!("--mount={source},target=/source,readonly"))
        .arg(format!("--volume={}:/jaco:ro", program.display()));
    for library in LIBRARIES
        .iter()
        .filter(|library| Path::new(library).exists())
    {
        command.arg(format!("--volume={library}:{library}:ro"));
    }

    start(
        command
            .arg(empty_image().await?)
            .args(["/jaco", COMMAND, LIVE, "/source"])
            .args(&import.omitted),
    )
}

async fn empty_image() -> Result<String, Failure> {
    let image = format!("{}:{}", HELPER_IMAGE.0, HELPER_IMAGE.1);

    if docker(&["image", "inspect", &image]).await.is_err() {
        let mut import = Command::new("docker")
            .args(["import", "-", &image])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .map_err(Error::internal)?;

        // An empty tar archive consists of just the end marker.
        let written = import
            .stdin
            .take()
            .expect("it is piped")
            .write_all(&[0; 1024]);
        import.wait().and(written).map_err(Error::internal)?;
    }
    Ok(image)
}

fn start(command: &mut Command) -> Result<(Box<dyn Archive>, SenderControl), Failure> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(Error::internal)?;
    let input = child.stdin.take().expect("it is piped");
    let stdout = child.stdout.take().expect("it is piped");
    let stderr = child.stderr.take().expect("it is piped");

    let (is_ready, ready) = oneshot::channel();
    let errors = std::thread::spawn(move || {
        let mut is_ready = Some(is_ready);
        let mut errors = Vec::new();
        for line in BufReader::new(stderr).lines().map_while(Result::ok) {
            match is_ready.take_if(|_| line == READY) {
                Some(is_ready) => drop(is_ready.send(())),
                None => errors.push(line),
            }
        }
        errors.join("; ")
    });

    let archive = archive::produce(move |output| {
        let copied = forward(stdout, output);
        let status = child.wait()?;
        copied?;

        if status.success() {
            return Ok(());
        }
        Err(io::Error::other(errors.join().unwrap_or_default()))
    });
    Ok((archive, SenderControl { input, ready }))
}

/// Passes the first bytes on at once, so that the node starts its worker before the stack stops.
fn forward(mut input: impl Read, output: &mut dyn Write) -> io::Result<u64> {
    let mut start = [0; 4096];
    let length = input.read(&mut start)?;
    output.write_all(&start[..length])?;
    output.flush()?;

    io::copy(&mut BufReader::with_capacity(1 << 20, input), output)
}
