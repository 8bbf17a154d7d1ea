//! One side of a connection that reads and writes raw HTTP/1.1.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use super::DEADLINE;

/// A connection whose reads have a deadline.
pub(crate) struct Wire {
    reader: BufReader<Box<dyn Duplex>>,
    tcp: TcpStream,
}

/// A byte stream: plain TCP or TLS.
pub(crate) trait Duplex: Read + Write + Send {}

impl<T: Read + Write + Send> Duplex for T {}

/// A request or response, as it was received.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    /// The head, without the terminating empty line.
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
    /// The trailer lines after a chunked body.
    pub(crate) trailers: String,
}

impl Wire {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        Self::new(TcpStream::connect(address).unwrap())
    }

    pub(crate) fn new(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.set_write_timeout(Some(DEADLINE)).unwrap();
        stream.set_nodelay(true).unwrap();
        let tcp = stream.try_clone().unwrap();
        Self::over(Box::new(stream), tcp)
    }

    /// Wraps a stream, such as TLS, that runs over `tcp`.
    pub(crate) fn over(duplex: Box<dyn Duplex>, tcp: TcpStream) -> Self {
        let reader = BufReader::new(duplex);
        Self { reader, tcp }
    }

    /// Sends text and ignores errors. A closed peer is detected on the next read.
    pub(crate) fn send(&mut self, text: &str) {
        let _ = self.write(text.as_bytes());
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.reader.get_mut().write_all(bytes)
    }

    /// Shuts down the write half and ignores errors. A closed peer is detected on the next read.
    pub(crate) fn finish(&self) {
        let _ = self.tcp.shutdown(Shutdown::Write);
    }

    pub(crate) fn stream(&self) -> &TcpStream {
        &self.tcp
    }

    /// Reads exactly enough bytes to fill `bytes`.
    pub(crate) fn read_exact(&mut self, bytes: &mut [u8]) {
        self.reader.read_exact(bytes).unwrap();
    }

    /// Reads one line without its line ending. Returns `None` at the end of the stream.
    pub(crate) fn line(&mut self) -> Option<String> {
        let mut line = Vec::new();
        match self.reader.read_until(b'\n', &mut line) {
            Ok(0) => None,
            Ok(_) => Some(String::from_utf8_lossy(&line).trim_end().to_owned()),
            Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
            Err(error) => panic!("failed to read a line: {error}"),
        }
    }

    /// Reads a head up to its empty line. Returns `None` at the end of the stream.
    pub(crate) fn head(&mut self) -> Option<String> {
        let mut head = self.line()?;
        loop {
            match self.line()? {
                line if line.is_empty() => return Some(head),
                line => head = format!("{head}\n{line}"),
            }
        }
    }

    /// Reads and returns exactly `count` bytes.
    pub(crate) fn take(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.reader.read_exact(&mut bytes).unwrap();
        bytes
    }

    /// Returns true if the peer closes or resets the connection without sending more data.
    pub(crate) fn ended(&mut self) -> bool {
        match self.reader.read(&mut [0; 1]) {
            Ok(count) => count == 0,
            Err(error) if error.kind() == ErrorKind::ConnectionReset => true,
            Err(error) => panic!("expected a byte or the end of the stream: {error}"),
        }
    }

    /// Reads everything up to the end of the stream.
    pub(crate) fn rest(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self.reader.read_to_end(&mut bytes) {
            Err(error) if error.kind() != ErrorKind::ConnectionReset => {
                panic!("the stream did not end: {error}")
            }
            _ => bytes,
        }
    }

    /// Reads a complete request. Returns `None` at the end of the stream.
    pub(crate) fn request(&mut self) -> Option<Message> {
        let head = self.head()?;
        Some(self.message(head, false))
    }

    /// Reads a complete response to any method other than HEAD.
    pub(crate) fn response(&mut self) -> Message {
        let head = self.head().expect("a response");
        self.message(head, true)
    }

    /// Reads a response that has no body because of its method or status.
    pub(crate) fn bodiless(&mut self) -> Message {
        let head = self.head().expect("a response");
        Message {
            head,
            body: Vec::new(),
            trailers: String::new(),
        }
    }

    fn message(&mut self, head: String, to_the_end: bool) -> Message {
        let mut message = Message {
            head,
            body: Vec::new(),
            trailers: String::new(),
        };
        if message.header("transfer-encoding") == ["chunked"] {
            while let Some(chunk) = self.chunk() {
                message.body.extend(chunk);
            }
            message.trailers = self.head_or_nothing();
        } else if let Some(length) = message.header("content-length").first() {
            message.body = self.take(length.parse().unwrap());
        } else if to_the_end {
            message.body = self.rest();
        }
        message
    }

    /// Reads one chunk. Returns `None` for the terminating chunk.
    pub(crate) fn chunk(&mut self) -> Option<Vec<u8>> {
        let size = self.line().expect("a chunk");
        let size = usize::from_str_radix(size.split(';').next().unwrap(), 16).unwrap();
        if size == 0 {
            return None;
        }
        let chunk = self.take(size);
        assert_eq!(self.take(2), b"\r\n");
        Some(chunk)
    }

    fn head_or_nothing(&mut self) -> String {
        match self.line().expect("the end of a body") {
            line if line.is_empty() => line,
            line => format!("{line}\n{}", self.head_or_nothing()),
        }
    }
}

impl Message {
    /// Returns the status code of a response.
    pub(crate) fn status(&self) -> u16 {
        self.head.split(' ').nth(1).unwrap().parse().unwrap()
    }

    /// Returns the request line or status line.
    pub(crate) fn first(&self) -> &str {
        self.head.lines().next().unwrap()
    }

    /// Returns the values of all headers called `name`, which must be in lower case.
    pub(crate) fn header(&self, name: &str) -> Vec<&str> {
        let lines = self.head.lines().skip(1);
        lines
            .filter_map(|line| line.split_once(':'))
            .filter(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.trim())
            .collect()
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }
}
