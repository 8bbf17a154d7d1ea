//! `jaco forward`: forwards a local port to a container through the cluster API.

use std::net::Ipv4Addr;
use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use jaco_client::{Client, messages};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::container_exec::{ExecInput, ExecInputs};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpStream};

use crate::args::Forward;
use crate::connection::client;
use crate::{Context, Failure};

/// Maximum number of bytes per read from the local socket.
const CHUNK_BYTES: usize = 32 << 10;

pub(crate) async fn run(context: &Context, args: Forward) -> Result<(), Failure> {
    let (local, port) = args.ports;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, local))
        .await
        .map_err(|error| listen_error(local, port, &error))?;
    let address = listener.local_addr().map_err(Error::internal)?;

    let client = Arc::new(client(&context.global)?);
    let start = messages::ExecStart {
        target: super::target::container(context, &args.target).await?,
        port: port.into(),
        ..messages::ExecStart::default()
    };
    // Report a missing right or a misspelled name now instead of on the first connection.
    drop(client.exec(start.clone(), Box::new(NoInput)).await?);

    let document = json!({ "address": address, "target": start.target, "port": port });
    context.printer.document(&document, |_| {
        format!("Forwarding {address} to port {port} of {}\n", start.target)
    })?;

    loop {
        let (stream, _) = listener.accept().await.map_err(Error::internal)?;
        let client = Arc::clone(&client);
        let start = start.clone();
        let printer = context.printer;
        tokio::spawn(async move {
            if let Err(failure) = forward_connection(&client, start, stream).await {
                printer.note(&failure.to_string());
            }
        });
    }
}

fn listen_error(local: u16, port: u16, error: &std::io::Error) -> Error {
    let message =
        format!("cannot listen on port {local}: {error}; choose another with <local>:{port}");
    Error::new(ErrorCode::ValidationFailed, message).with("field", "port")
}

/// Forwards one connection to a container that is running when the connection is accepted.
async fn forward_connection(
    client: &Client,
    start: messages::ExecStart,
    stream: TcpStream,
) -> Result<(), Failure> {
    let (input, mut output) = stream.into_split();
    let mut answers = Box::pin(client.exec(start, Box::new(SocketInput(input))).await?);
    while let Some(answer) = answers.next().await {
        let answer = answer?;
        if answer.exit_code.is_some() || output.write_all(&answer.data).await.is_err() {
            break;
        }
    }
    Ok(())
}

struct NoInput;

#[async_trait]
impl ExecInputs for NoInput {
    async fn next(&mut self) -> Option<ExecInput> {
        None
    }
}

struct SocketInput(OwnedReadHalf);

#[async_trait]
impl ExecInputs for SocketInput {
    async fn next(&mut self) -> Option<ExecInput> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let count = self
            .0
            .read(&mut chunk)
            .await
            .ok()
            .filter(|count| *count > 0)?;
        chunk.truncate(count);
        Some(ExecInput::Data(chunk))
    }
}
