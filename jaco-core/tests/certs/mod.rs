//! Tests of the certificate state machine.

mod dns;
mod import;
mod issuance_props;
mod on_demand;
mod rules;
mod support;
mod waiting;
