//! The commands, and the pages of the manual that show them.

mod commands;
pub(super) mod contexts;
mod every_command;
mod everyday;
mod examples;
mod folder;
mod go_users;
mod guides;
pub(super) mod mcp;
mod team;
mod tour;
