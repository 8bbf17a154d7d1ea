//! The rules about volumes, their copies and migrations that span several commands.

pub(crate) mod data;
pub(crate) mod migrations;
mod sharing;
