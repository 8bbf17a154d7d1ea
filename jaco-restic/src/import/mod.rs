//! Copies a folder into an empty volume through one stream, also while the folder is in use.
//!
//! The stream has the contents of files first, under numbers instead of names. A later pass sends
//! only the blocks that have changed. Once the folder is still, the list of its entries follows,
//! and the receiver builds the tree from it. A file that is renamed in between is thus not sent
//! again.
//!
//! The receiver reads back each block that it writes. The invariant is that **an import succeeds
//! only if those blocks add up to the hash that the sender has for each file**.

mod frame;
mod receive;
mod send;

pub(crate) use receive::receive;
pub use send::{send_folder, write_stream};
