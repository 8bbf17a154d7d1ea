//! Tests of the certificate state machine.

mod issuance_props;
mod rules;
mod support;
