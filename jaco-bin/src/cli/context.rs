//! State shared by all commands.

use super::args::Global;
use super::printer::Printer;

/// The global flags, and the printer that they configure.
pub(super) struct Context {
    pub(super) global: Global,
    pub(super) printer: Printer,
}
