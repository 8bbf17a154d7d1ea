//! Decides the effect of the commands about tokens and sessions.

pub(crate) mod console_logins;
pub(crate) mod events;
pub mod tokens;
