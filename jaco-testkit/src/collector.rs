//! An OpenTelemetry collector that records its requests.

use std::io::{BufRead, BufReader, Read, Result, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

/// One OTLP/HTTP request.
#[derive(Clone, Debug, Default)]
pub struct Sent {
    /// The request path, such as `/v1/traces`.
    pub path: String,
    /// The protobuf-encoded body.
    pub body: Vec<u8>,
}

/// Accepts requests on a listener until the returned receiver is dropped.
pub fn collect(listener: TcpListener) -> Receiver<Sent> {
    let (sender, sent) = channel();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let request = stream.and_then(answer);
            if request.is_ok_and(|request| sender.send(request).is_err()) {
                return;
            }
        }
    });
    sent
}

fn answer(stream: TcpStream) -> Result<Sent> {
    let mut stream = BufReader::new(stream);
    let (mut sent, mut length) = (Sent::default(), 0);
    for line in stream.by_ref().lines() {
        let line = line?.to_ascii_lowercase();
        match line.split_once(' ') {
            Some(("post", rest)) => {
                let path = rest.split(' ').next().unwrap_or_default();
                path.clone_into(&mut sent.path);
            }
            Some(("content-length:", count)) => length = count.parse().unwrap_or_default(),
            None => break,
            _ => {}
        }
    }
    sent.body.resize(length, 0);
    stream.read_exact(&mut sent.body)?;
    let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    stream.get_mut().write_all(answer)?;
    Ok(sent)
}
