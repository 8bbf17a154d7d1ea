//! `forward`: a port of a container on this machine, through the cluster's API.

use std::net::Ipv4Addr;
use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::container_exec::{ExecInput, ExecInputs};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::OwnedReadHalf;
use tokio::net::{TcpListener, TcpStream};

use crate::cli::args::Forward;
use crate::cli::wiring::{Client, client, messages};
use crate::cli::{Context, Failure};

/// Bytes that are read at once.
const PIECE_BYTES: usize = 32 << 10;

pub(in crate::cli) async fn run(context: &Context, args: Forward) -> Result<(), Failure> {
    let (local, port) = args.ports;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, local)).await;
    let listener = listener.map_err(|error| taken(local, port, &error))?;
    let address = listener.local_addr().map_err(Error::internal)?;
    let client = Arc::new(client(&context.global)?);
    let start = messages::ExecStart {
        target: args.target,
        port: port.into(),
        ..messages::ExecStart::default()
    };
    // Whoever has no right, or misspells a name, is told now and not by his program.
    drop(client.exec(start.clone(), Box::new(Nothing)).await?);
    let document = json!({ "address": address, "target": start.target, "port": port });
    context.printer.document(&document, |_| {
        format!("{address} leads to port {port} of {}\n", start.target)
    })?;
    loop {
        let (stream, _) = listener.accept().await.map_err(Error::internal)?;
        let (client, start, printer) = (Arc::clone(&client), start.clone(), context.printer);
        tokio::spawn(async move {
            if let Err(failure) = carry(&client, start, stream).await {
                printer.note(&failure.to_string());
            }
        });
    }
}

fn taken(local: u16, port: u16, error: &std::io::Error) -> Error {
    let message = format!("cannot listen on port {local}: {error}; choose another: <local>:{port}");
    Error::new(ErrorCode::ValidationFailed, message).with("field", "port")
}

/// One connection, to a container that runs at that time.
async fn carry(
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

struct Nothing;

#[async_trait]
impl ExecInputs for Nothing {
    async fn next(&mut self) -> Option<ExecInput> {
        None
    }
}

struct SocketInput(OwnedReadHalf);

#[async_trait]
impl ExecInputs for SocketInput {
    async fn next(&mut self) -> Option<ExecInput> {
        let mut piece = vec![0; PIECE_BYTES];
        let count = self
            .0
            .read(&mut piece)
            .await
            .ok()
            .filter(|count| *count > 0)?;
        piece.truncate(count);
        Some(ExecInput::Data(piece))
    }
}
