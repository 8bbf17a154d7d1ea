//! Shows the progress of a push on standard error.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jaco_core::id::NodeName;
use jaco_core::images::view::image_transfer::LayerProgress;

use crate::archive;
use crate::docker::PushOutput;
use crate::printer::Printer;

/// Interval between updates if standard error is not a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The terminal codes that move up one line and clear it.
const ERASE_LINE: &str = "\x1b[1A\x1b[2K";

/// Lines that are redrawn on a terminal, and repeated from time to time in a log.
pub(super) struct PushDisplay {
    printer: Printer,
    output: PushOutput,
    shown_lines: usize,
    shown_at: Instant,
    archive_bytes: usize,
}

impl PushDisplay {
    pub(super) fn new(printer: Printer, output: PushOutput) -> Self {
        Self {
            printer,
            output,
            shown_lines: 0,
            shown_at: Instant::now(),
            archive_bytes: 0,
        }
    }

    /// Shows a line for each node that receives an image of `layer_count` layers.
    pub(super) fn show_nodes(
        &mut self,
        nodes: &BTreeMap<NodeName, LayerProgress>,
        layer_count: usize,
    ) {
        let lines = nodes.iter().map(|(node, progress)| {
            let layers = progress.layers;
            let sent = archive::size(progress.sent_bytes as usize);
            let total = archive::size(progress.total_bytes as usize);
            format!("  {node}: {layers} of {layer_count} layers, {sent} of {total}")
        });

        let is_last = nodes
            .values()
            .all(|node| node.sent_bytes == node.total_bytes);
        self.show(&lines.collect::<Vec<_>>(), is_last);
    }

    /// Counts a chunk of a complete archive. An empty chunk ends it.
    pub(super) fn add_chunk(&mut self, bytes: usize) {
        self.archive_bytes += bytes;
        let line = format!("  all layers, {}", archive::size(self.archive_bytes));
        self.show(&[line], bytes == 0);
    }

    fn show(&mut self, lines: &[String], is_last: bool) {
        if self.output == PushOutput::NextToBuild && self.printer.is_live() {
            return;
        }

        if self.printer.is_live() {
            eprint!("{}", ERASE_LINE.repeat(self.shown_lines));
        } else if !is_last && self.shown_at.elapsed() < LOG_INTERVAL {
            return;
        }

        for line in lines {
            self.printer.note(line);
        }
        self.shown_lines = lines.len();
        self.shown_at = Instant::now();

        if is_last {
            self.printer.note("  waiting for the nodes to load it");
            self.shown_lines += 1;
        }
    }
}
