//! State shared by all commands.

use crate::args::Global;
use crate::ports::CliPorts;
use crate::printer::Printer;

/// The global flags, the printer that they configure, and the program's ports.
pub(crate) struct Context {
    pub(crate) global: Global,
    /// The value of `--env`.
    pub(crate) environment: Option<String>,
    pub(crate) printer: Printer,
    pub(crate) ports: &'static dyn CliPorts,
}
