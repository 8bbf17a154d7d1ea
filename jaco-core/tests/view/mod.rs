//! Integration tests of the module `jaco_core::view`.

mod doctor;
mod evacuation;
mod exposure;
mod failing_routes;
mod failure_reasons;
mod json_shapes;
mod lost_nodes;
mod page_checks;
mod receipts;
mod redaction;
mod revision_diff;
mod slow_paths;
mod stopping;
mod top;
mod unreached;
mod usage_history;
mod verdicts;
