//! Tests that boot whole machines, need a browser, take more than a minute, or repeat on a cluster
//! what lower-level tests already cover. `make test` skips them.

mod accounts;
mod apps;
mod blobs;
mod browser;
mod colleague;
mod company;
mod console;
mod console_faults;
mod cuts;
mod data_guides;
mod dns_records;
mod floating;
mod forged;
mod guides;
mod keys;
mod leader;
mod lost_writers;
mod machines;
mod mcp;
mod openapi;
mod packages;
mod postgres;
mod postgres_changes;
mod postgres_faults;
mod slow_engine;
mod total_loss;
mod up;
mod upgrade;
