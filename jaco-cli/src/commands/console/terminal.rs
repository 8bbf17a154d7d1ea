//! Shells in containers, for the local console only. Each has a WebSocket, and ends with it.
//!
//! Binary messages carry the terminal's bytes in both directions. A text from the page is a new
//! size, and a text to the page is an error.

use std::pin::pin;

use async_trait::async_trait;
use futures::stream::SplitStream;
use futures::{SinkExt, StreamExt};
use hyper::header::{CONNECTION, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE};
use hyper::http::request::Parts;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use jaco_client::{CallError, Client, messages};
use jaco_core::ports::container_exec::{ExecInput, ExecInputs, TerminalSize};
use tokio::sync::{mpsc, watch};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::page::{self, PageBody};

/// Prints the ID of the shell's process as the first line.
const SHELL: &str = "echo $$; export TERM=xterm-256color; exec \"$(command -v bash || echo sh)\"";
const QUEUED_INPUTS: usize = 64;

type PageSocket = WebSocketStream<TokioIo<Upgraded>>;

struct TypedInput(mpsc::Receiver<ExecInput>);

#[async_trait]
impl ExecInputs for TypedInput {
    async fn next(&mut self) -> Option<ExecInput> {
        self.0.recv().await
    }
}

/// Accepts a WebSocket, and runs a shell on it. A change of `stop` ends the shell too.
pub(super) fn open(
    client: &Client,
    mut head: Parts,
    replica: String,
    mut stop: watch::Receiver<()>,
) -> Response<PageBody> {
    let upgrade = head.extensions.remove::<OnUpgrade>();
    let (Some(upgrade), Some(key)) = (upgrade, head.headers.get(SEC_WEBSOCKET_KEY)) else {
        return page::text(StatusCode::BAD_REQUEST, "this address takes a WebSocket");
    };

    let client = client.clone();
    tokio::spawn(async move {
        if let Ok(connection) = upgrade.await {
            let socket = PageSocket::from_raw_socket(TokioIo::new(connection), Role::Server, None);
            run(&client, &replica, socket.await, &mut stop).await;
        }
    });

    let accept = derive_accept_key(key.as_bytes()).parse();
    let mut response = page::text(StatusCode::SWITCHING_PROTOCOLS, "");
    response.headers_mut().extend([
        (CONNECTION, HeaderValue::from_static("upgrade")),
        (UPGRADE, HeaderValue::from_static("websocket")),
        (
            SEC_WEBSOCKET_ACCEPT,
            accept.expect("base64 is a valid header"),
        ),
    ]);
    response
}

async fn run(client: &Client, replica: &str, socket: PageSocket, stop: &mut watch::Receiver<()>) {
    let (mut page, typed) = socket.split();
    let (sender, receiver) = mpsc::channel(QUEUED_INPUTS);
    let start = messages::ExecStart {
        terminal: Some(messages::TerminalSize {
            rows: 24,
            columns: 80,
        }),
        ..shell(replica, SHELL)
    };

    let mut outputs = match client.exec(start, Box::new(TypedInput(receiver))).await {
        Ok(outputs) => Box::pin(outputs),
        Err(error) => return drop(page.send(Message::text(error.to_string())).await),
    };
    let mut first_line = Vec::new();
    while !first_line.contains(&b'\n')
        && let Some(Ok(output)) = outputs.next().await
    {
        first_line.extend(output.data);
    }

    // Without a shell, that line is the engine's error.
    let text = String::from_utf8_lossy(&first_line);
    let process = text
        .lines()
        .next()
        .and_then(|line| line.parse::<u32>().ok());
    let skipped = process.and(text.find('\n')).map_or(0, |end| end + 1);

    let show = async {
        page.send(Message::binary(first_line[skipped..].to_vec()))
            .await
            .ok()?;
        while let Some(output) = outputs.next().await {
            match output {
                Ok(output) => page.send(Message::binary(output.data)).await.ok()?,
                Err(error) => {
                    drop(page.send(Message::text(error.to_string())).await);
                    return None;
                }
            }
        }
        Some(())
    };
    let has_exited = tokio::select! {
        exited = show => exited.is_some(),
        () = forward_input(typed, sender) => false,
        _ = stop.changed() => false,
    };

    // Docker keeps a command running when its client leaves.
    if let Some(process) = process.filter(|_| !has_exited)
        && let Err(error) = hang_up(client, replica, process).await
    {
        tracing::warn!(replica, %error, "failed to end the shell");
    }
    drop(page.close().await);
}

/// Returns when the page has closed its socket.
async fn forward_input(mut typed: SplitStream<PageSocket>, shell: mpsc::Sender<ExecInput>) {
    while let Some(Ok(message)) = typed.next().await {
        let input = match message {
            Message::Binary(bytes) => ExecInput::Data(bytes.into()),
            Message::Text(text)
                if let Ok([rows, columns]) = serde_json::from_str::<[u16; 2]>(&text) =>
            {
                ExecInput::Resize(TerminalSize { rows, columns })
            }
            _ => continue,
        };
        drop(shell.send(input).await);
    }
}

/// Ends a shell and the program in its foreground, as the closing of a terminal does.
async fn hang_up(client: &Client, replica: &str, process: u32) -> Result<(), CallError> {
    let start = shell(replica, &format!("kill -HUP {process}"));
    let no_input = TypedInput(mpsc::channel(1).1);

    let mut outputs = pin!(client.exec(start, Box::new(no_input)).await?);
    while outputs.next().await.transpose()?.is_some() {}
    Ok(())
}

fn shell(replica: &str, script: &str) -> messages::ExecStart {
    messages::ExecStart {
        target: replica.to_owned(),
        command: ["sh", "-c", script].map(str::to_owned).into(),
        ..messages::ExecStart::default()
    }
}
