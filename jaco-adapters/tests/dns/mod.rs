//! Tests of the responder on real sockets, as seen by containers and upstreams.

mod contract;
mod forwarding;
mod lookup;
mod malformed;
mod names;
mod support;
