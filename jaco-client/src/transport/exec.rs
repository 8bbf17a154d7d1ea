//! The request stream of an `exec` call.

use jaco_core::ports::container_exec::{ExecInput, ExecInputs, TerminalSize};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::proto::v1 as proto;

/// Number of messages buffered for a slow reader.
pub const BUFFERED_MESSAGES: usize = 16;

/// Converts a terminal size to its message.
pub fn size_to_proto(size: TerminalSize) -> proto::TerminalSize {
    proto::TerminalSize {
        rows: size.rows.into(),
        columns: size.columns.into(),
    }
}

/// Builds the request stream of a call: the start message, followed by the input.
pub fn inputs(
    start: proto::ExecStart,
    mut input: Box<dyn ExecInputs>,
) -> ReceiverStream<proto::ExecInput> {
    let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES);
    tokio::spawn(async move {
        let mut message = proto::ExecInput {
            start: Some(start),
            ..proto::ExecInput::default()
        };
        while sender.send(message).await.is_ok()
            && let Some(next) = input.next().await
        {
            message = match next {
                ExecInput::Data(data) => proto::ExecInput {
                    data,
                    ..proto::ExecInput::default()
                },
                ExecInput::Resize(size) => proto::ExecInput {
                    resize: Some(size_to_proto(size)),
                    ..proto::ExecInput::default()
                },
            };
        }
    });

    ReceiverStream::new(receiver)
}
