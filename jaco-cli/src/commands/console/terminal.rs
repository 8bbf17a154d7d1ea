//! Shells in containers, for the local console only. One request streams the output of a shell,
//! and further ones bring its input.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use hyper::{Response, StatusCode};
use jaco_client::{Client, messages};
use jaco_core::error::Error;
use jaco_core::ports::container_exec::{ExecInput, ExecInputs};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::page::{self, BrowserBody, PageBody};
use crate::Failure;

/// The page shows lines, and cannot move the cursor.
const SHELL: [&str; 3] = ["sh", "-c", "TERM=dumb PAGER=cat exec sh"];
const SIZE: messages::TerminalSize = messages::TerminalSize {
    rows: 40,
    columns: 120,
};
const MAX_INPUT: usize = 16 << 10;
const QUEUED_INPUTS: usize = 16;

/// The open shells, by the ID that the page chose. Each lasts as long as its response.
#[derive(Default)]
pub(super) struct Terminals(Mutex<BTreeMap<String, Weak<mpsc::Sender<String>>>>);

struct TypedInput(mpsc::Receiver<String>);

#[async_trait]
impl ExecInputs for TypedInput {
    async fn next(&mut self) -> Option<ExecInput> {
        Some(ExecInput::Data(self.0.recv().await?.into_bytes()))
    }
}

impl Terminals {
    pub(super) async fn open(
        &self,
        client: &Client,
        id: &str,
        replica: &str,
    ) -> Result<Response<PageBody>, Failure> {
        let (sender, receiver) = mpsc::channel(QUEUED_INPUTS);
        let start = messages::ExecStart {
            target: replica.to_owned(),
            command: SHELL.map(str::to_owned).into(),
            terminal: Some(SIZE),
            ..messages::ExecStart::default()
        };
        let outputs = client.exec(start, Box::new(TypedInput(receiver))).await?;

        let sender = Arc::new(sender);
        let mut open = self.0.lock();
        open.retain(|_, sender| sender.strong_count() > 0);
        open.insert(id.to_owned(), Arc::downgrade(&sender));

        let frames = outputs.map(move |output| {
            let _keeps_input_open = &sender;
            let bytes =
                output.map_or_else(|error| format!("\n{error}\n").into(), |output| output.data);
            Ok(Frame::data(Bytes::from(bytes)))
        });
        Ok(page::response(
            StatusCode::OK,
            page::PLAIN,
            StreamBody::new(frames).boxed_unsync(),
        ))
    }

    pub(super) async fn send(&self, id: &str, body: impl BrowserBody) -> Result<Value, Failure> {
        let ended = || Error::invalid("terminal", "the shell has ended");
        let text = page::read_json(body, MAX_INPUT).await?;
        let sender = self
            .0
            .lock()
            .get(id)
            .and_then(Weak::upgrade)
            .ok_or_else(ended)?;

        sender.send(text).await.map_err(|_| ended())?;
        Ok(json!({}))
    }
}
