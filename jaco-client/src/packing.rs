//! Streams archives that blocking code writes, such as build contexts.

use std::io::{self, Write};

use async_trait::async_trait;
use jaco_core::images::build_inputs::ADDED_DOCKERFILE;
use jaco_core::images::push::PART_BYTES;
use jaco_core::ports::container_runtime::Archive;
use tar::{Builder, EntryType, Header};
use tokio::sync::mpsc;

/// An archive that a background thread reads or builds.
struct ThreadArchive(mpsc::Receiver<Result<Vec<u8>, String>>);

#[async_trait]
impl Archive for ThreadArchive {
    async fn next(&mut self) -> Option<Result<Vec<u8>, String>> {
        self.0.recv().await
    }
}

/// Runs `write` on a new thread and returns its output as an archive.
pub fn produce(
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Box<dyn Archive> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut output = io::BufWriter::with_capacity(PART_BYTES, ChannelWriter(sender.clone()));
        let written = write(&mut output).and_then(|()| output.flush());
        if let Err(error) = written {
            let _ = sender.blocking_send(Err(error.to_string()));
        }
    });
    Box::new(ThreadArchive(receiver))
}

/// A writer that sends each write to the archive's reader as one message.
struct ChannelWriter(mpsc::Sender<Result<Vec<u8>, String>>);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(bytes.to_vec()));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Begins the archive of a build context.
///
/// # Errors
///
/// Fails if the output does.
pub fn begin_context<W: Write>(
    output: W,
    added_dockerfile: Option<&[u8]>,
) -> io::Result<Builder<W>> {
    let mut archive = Builder::new(output);

    // Docker recognizes an archive by its first entry, but not by one with a long name.
    let mut root = plain_header(EntryType::Directory, 0o755, 0);
    archive.append_data(&mut root, ".", io::empty())?;

    if let Some(text) = added_dockerfile {
        let mut header = plain_header(EntryType::Regular, 0o644, text.len() as u64);
        archive.append_data(&mut header, ADDED_DOCKERFILE, text)?;
    }
    Ok(archive)
}

/// Returns the header of an entry that belongs to root.
pub fn plain_header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header
}
