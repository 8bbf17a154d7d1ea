//! Connects to container ports for `jaco forward`.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use async_trait::async_trait;
use bollard::models::ContainerInspectResponse;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_exec::{ExecInput, ExecInputs, ExecOutput, ExecOutputs};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::task::AbortHandle;

/// Timeout for connecting to a local container.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of bytes per read from the container.
const CHUNK_BYTES: usize = 32 << 10;

/// Connects to a port of a container on this host.
pub(super) async fn connect(
    container: &ContainerInspectResponse,
    port: u16,
    input: Box<dyn ExecInputs>,
) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
    let refuse = |reason: String| RuntimeError::Refused(format!("port {port}: {reason}"));
    let address =
        address(container).ok_or_else(|| refuse("the container has no network".to_owned()))?;
    let dialled = tokio::time::timeout(DIAL_TIMEOUT, TcpStream::connect((address, port))).await;
    let stream = match dialled {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return Err(refuse(error.to_string())),
        Err(_) => return Err(refuse("connection timed out".to_owned())),
    };
    let (output, stdin) = stream.into_split();
    Ok(Box::new(ForwardedConnection {
        output: Some(output),
        feed: tokio::spawn(feed(input, stdin)).abort_handle(),
    }))
}

/// Returns one of the container's addresses. The host can reach all of them.
fn address(container: &ContainerInspectResponse) -> Option<IpAddr> {
    let networks = container.network_settings.as_ref()?.networks.as_ref()?;
    if networks.contains_key("host") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    let mut addresses = networks.values().filter_map(|end| end.ip_address.as_ref());
    addresses.find_map(|address| address.parse().ok())
}

async fn feed(mut input: Box<dyn ExecInputs>, mut stdin: OwnedWriteHalf) {
    while let Some(next) = input.next().await {
        if let ExecInput::Data(data) = next
            && stdin.write_all(&data).await.is_err()
        {
            return;
        }
    }
    let _ = stdin.shutdown().await;
}

struct ForwardedConnection {
    /// The socket's read half, or `None` once it has ended.
    output: Option<OwnedReadHalf>,
    feed: AbortHandle,
}

impl Drop for ForwardedConnection {
    fn drop(&mut self) {
        self.feed.abort();
    }
}

#[async_trait]
impl ExecOutputs for ForwardedConnection {
    async fn next(&mut self) -> Option<Result<ExecOutput, RuntimeError>> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let read = self.output.as_mut()?.read(&mut chunk).await;
        Some(match read {
            Ok(count @ 1..) => {
                chunk.truncate(count);
                Ok(ExecOutput::Stdout(chunk))
            }
            Ok(_) => {
                self.output = None;
                Ok(ExecOutput::Exit(0))
            }
            Err(error) => {
                self.output = None;
                Err(RuntimeError::Unreachable(error.to_string()))
            }
        })
    }
}
