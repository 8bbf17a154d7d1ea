//! Command output. Data goes to standard output and everything else to standard error.

use std::io::{IsTerminal, Write};
use std::path::Path;

use comfy_table::{ColumnConstraint, ContentArrangement, Table, presets};
use jaco_core::error::Error;
use jaco_core::notice::Notice;
use jaco_core::text::{is_display_control, without_controls};
use serde::{Serialize, Serializer};

use crate::args::{Format, Global};
use crate::exit::{self, Failure, unreachable_hint};
use crate::go_output;

/// Hint for when a command stops waiting for a rollout.
const STILL_CONVERGING_HINT: &str =
    "`jaco status --watch` shows the current state; if a deploy failed, another one retries it";

/// Converts a response to JSON, with the keys of all objects in alphabetical order.
pub(crate) fn sorted(answer: &impl Serialize) -> Result<serde_json::Value, Failure> {
    Ok(serde_json::to_value(answer).map_err(Error::internal)?)
}

/// Formats a notice as a line of text, without the line end.
pub(crate) fn notice_line(notice: &Notice) -> String {
    format!("notice: {notice}")
}

/// Prints output in the requested format.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Printer {
    format: Format,
    quiet: bool,
    color: bool,
}

impl Printer {
    pub(crate) fn new(global: &Global) -> Self {
        let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let color = !global.no_color && !plain && std::io::stderr().is_terminal();
        Self {
            format: global.format,
            quiet: global.quiet,
            color,
        }
    }

    pub(crate) fn is_table(self) -> bool {
        matches!(self.format, Format::Table | Format::Markdown)
    }

    pub(crate) fn color(self) -> bool {
        self.color
    }

    /// Prints a value as JSON, YAML or a table.
    pub(crate) fn document<T: Serialize>(
        self,
        value: &T,
        table: impl FnOnce(&T) -> String,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Table | Format::Markdown => out(&plain(&table(value))),
            Format::Json => {
                let json = serde_json::to_string_pretty(&PrintedDocument(value))
                    .map_err(Error::internal)?;
                out(&(escape_controls(&json) + "\n"))
            }
            Format::Yaml => {
                out(&serde_saphyr::to_string(&PrintedDocument(value)).map_err(Error::internal)?)
            }
        }
    }

    /// Prints one item of a stream as a line of JSON, a YAML document or a line of text.
    pub(crate) fn item<T: Serialize>(
        self,
        value: &T,
        line: impl FnOnce(&T) -> String,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Table | Format::Markdown => out(&plain(&line(value))),
            Format::Json => {
                let json =
                    serde_json::to_string(&PrintedDocument(value)).map_err(Error::internal)?;
                out(&(escape_controls(&json) + "\n"))
            }
            Format::Yaml => {
                let yaml =
                    serde_saphyr::to_string(&PrintedDocument(value)).map_err(Error::internal)?;
                out(&format!("---\n{yaml}"))
            }
        }
    }

    /// Returns true if progress can be redrawn in place: stderr is a terminal and `--quiet` is not
    /// set.
    pub(crate) fn is_live(self) -> bool {
        !self.quiet && std::io::stderr().is_terminal()
    }

    /// Prints a message to standard error, unless `--quiet` is set.
    pub(crate) fn note(self, text: &str) {
        if !self.quiet {
            // The command continues even if the reader of a pipe is gone.
            let _ = writeln!(std::io::stderr(), "{}", plain(text));
        }
    }

    /// Prints a notice to standard error, unless `--quiet` is set.
    pub(crate) fn notice(self, notice: &Notice) {
        self.note(&notice_line(notice));
    }

    pub(crate) fn notices(self, notices: &[Notice]) {
        for notice in notices {
            self.notice(notice);
        }
    }

    /// Prints the reason why a command failed.
    pub(crate) fn failure(self, failure: &Failure) {
        // For other failures, the command has already printed a document.
        let has_document = matches!(failure, Failure::Error(_) | Failure::Unreachable(_));
        if has_document && !self.is_table() {
            let _ = self.document(&failure.document(), |_| String::new());
        }

        match failure {
            Failure::Error(error) => explain(error),
            Failure::Unreachable(reason) => {
                eprintln!("Error: {reason}");
                eprintln!("hint: {}", unreachable_hint(reason));
            }
            Failure::NotConverged(reason) => {
                eprintln!("Error: not converged: {}", plain(reason));
                eprintln!("hint: {STILL_CONVERGING_HINT}");
            }
            Failure::Manifests(_) | Failure::Silent(_) => {}
        }
    }
}

/// A document that is adapted for `JACO_COMPAT` when it is serialized.
struct PrintedDocument<'a, T>(&'a T);

impl<T: Serialize> Serialize for PrintedDocument<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !go_output::is_enabled() {
            return self.0.serialize(serializer);
        }
        let mut document = serde_json::to_value(self.0).map_err(serde::ser::Error::custom)?;
        go_output::adapt(&mut document);
        document.serialize(serializer)
    }
}

fn explain(error: &Error) {
    eprintln!("Error: {}", plain(&error.to_string()));
    for (key, value) in &error.details {
        eprintln!("  {key}: {}", plain(value).replace('\n', "\n    "));
    }
    eprintln!("hint: {}", error.hint());
}

/// Writes text to standard output, like [`out_bytes`].
pub(crate) fn out(text: &str) -> Result<(), Failure> {
    out_bytes(text.as_bytes())
}

/// Writes to standard output. A broken pipe ends the command without an error.
pub(crate) fn out_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    let written = stdout.write_all(bytes).and_then(|()| stdout.flush());

    written.map_err(|error| match error.kind() {
        std::io::ErrorKind::BrokenPipe => Failure::Silent(0),
        _ => exit::file("write", Path::new("standard output"), &error),
    })
}

/// Builds a table row from values that implement `Display`.
macro_rules! row {
    ($($cell:expr),+ $(,)?) => {
        vec![$($cell.to_string()),+]
    };
}
pub(crate) use row;

/// Formats a borderless table that fits the terminal. Empty cells are shown as a dash.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    layout(Table::new(), header, rows)
}

/// Minimum width of the last column, in characters, before the other columns wrap too.
const MIN_COLUMN_WIDTH: usize = 20;

/// Lays out a table. The last column wraps first, so that names, states and addresses can be copied
/// intact.
fn layout(
    mut table: Table,
    header: &[&str],
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    table.load_style(presets::NOTHING);
    // A serial console reports a width of 0.
    if table.width() != Some(0) {
        table.set_content_arrangement(ContentArrangement::Dynamic);
    }

    table.set_header(header);
    for row in rows {
        table.add_row(row.into_iter().map(|cell| {
            if cell.is_empty() {
                "-".to_owned()
            } else {
                plain(&cell)
            }
        }));
    }

    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let widths = table.column_max_content_widths();
    let others = &widths[..widths.len().saturating_sub(1)];
    let fixed: usize = others.iter().map(|width| usize::from(*width) + 2).sum();
    if table
        .width()
        .is_some_and(|width| fixed + MIN_COLUMN_WIDTH <= usize::from(width))
    {
        for column in table.column_iter_mut().take(others.len()) {
            column.set_constraint(ColumnConstraint::ContentWidth);
        }
    }

    let lines: Vec<String> = table
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect();
    lines.join("\n") + "\n"
}

/// Removes control characters other than newline and tab. Text from a container, an image or a
/// registry could otherwise manipulate the terminal.
pub(crate) fn plain(text: &str) -> String {
    without_controls(text)
}

/// Escapes the control characters that JSON allows in a string, and a terminal would obey.
fn escape_controls(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len() + 1);

    for letter in json.chars() {
        if letter != '\n' && is_display_control(letter) {
            escaped += &format!("\\u{:04x}", u32::from(letter));
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// Formats a state in upper case for a table.
pub(crate) fn upper<T: Serialize>(state: &T) -> String {
    let value = serde_json::to_value(state).unwrap_or_default();
    value.as_str().unwrap_or_default().to_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_no_raw_control_characters() {
        let text = "a\u{9b}31m\u{202e}é\n";
        let json = escape_controls(&serde_json::to_string(text).unwrap());

        assert_eq!(json, r#""a\u009b31m\u202eé\n""#);
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }

    #[test]
    fn table_does_not_wrap_when_width_is_unknown() {
        let mut table = Table::new();
        table.set_width(0);
        let text = layout(table, &["NODE", "STATUS"], [row!["node-1", "READY"]]);
        assert_eq!(text, "NODE    STATUS\nnode-1  READY\n");
    }

    #[test]
    fn regression_table_fits_width_without_wrapping_names() {
        let header = ["REPLICA", "STATE", "NODE", "ADDRESS", "UP", "WHY"];
        let why = "docker_error: gave up after 3 restarts: \"/nope\" is not in the image ";
        let row = |why: String| {
            let row = [
                "shop-web-12",
                "FAILED",
                "node-1.example",
                "10.244.3.17",
                "12m",
                &why,
            ];
            row.map(str::to_owned).to_vec()
        };

        for width in 30..200 {
            let mut table = Table::new();
            table.set_width(width);
            let text = layout(table, &header, [row(why.repeat(3)), row(String::new())]);
            let widest = text.lines().map(|line| line.chars().count()).max();
            assert!(widest <= Some(usize::from(width)), "{width}:\n{text}");
            let is_whole = text.contains("shop-web-12") && text.contains("10.244.3.17");
            assert!(width < 80 || is_whole, "{width}:\n{text}");
        }
    }
}
