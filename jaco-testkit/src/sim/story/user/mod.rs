//! The users of a story. They take the steps of `jaco` and of the API server, without a socket.

mod applies;
mod commands;
mod hosts;
pub(super) mod player;
mod rehearsals;
mod session;
mod stopping;
mod survey;
mod volumes;
mod waiting;
