//! Reads files, standard input and prompts, up to a limit. Secrets are read here and never taken as
//! arguments, which other users could see.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use jaco_core::manifest::bounds::MAX_MANIFEST;
use jaco_core::manifest::decode_text;

use crate::{Failure, exit};

/// The path that stands for standard input.
pub(crate) const STANDARD_INPUT: &str = "-";

/// Reads a file or [`STANDARD_INPUT`], and fails if it has more than `max_bytes`.
pub(crate) fn read_bytes(path: &Path, max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let read = || {
        let source: Box<dyn Read> = if path == Path::new(STANDARD_INPUT) {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(path)?)
        };

        let mut bytes = Vec::new();
        source.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() > max_bytes {
            let reason = format!("at most {max_bytes} bytes are allowed");
            return Err(io::Error::other(reason));
        }
        Ok(bytes)
    };

    read().map_err(|error| exit::file("read", path, &error))
}

/// Reads the text of a file or of [`STANDARD_INPUT`].
pub(crate) fn read_text(path: &Path) -> Result<String, Failure> {
    decode_text(&read_bytes(path, MAX_MANIFEST)?)
        .map_err(|error| exit::file("read", path, &io::Error::other(error)))
}

/// Prompts for a secret without echoing it, or reads standard input if that is not a terminal.
pub(crate) fn read_secret(prompt: &str) -> Result<String, Failure> {
    let input = Path::new(STANDARD_INPUT);

    if io::stdin().is_terminal() {
        rpassword::prompt_password(prompt).map_err(|error| exit::file("read", input, &error))
    } else {
        read_text(input)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(unix)]
    fn endless_input_is_refused() {
        let failure = read_text(Path::new("/dev/zero")).unwrap_err();

        assert!(failure.to_string().contains("at most 1048576 bytes"));
    }

    #[test]
    fn password_that_is_not_utf8_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"caf\xe9").unwrap();

        assert!(read_text(file.path()).is_err());
    }
}
