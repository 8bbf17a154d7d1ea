//! Tests of the ingress on real sockets, as seen by clients and upstreams.

mod churn;
mod contract;
mod drains;
mod forwarding;
mod grpc;
mod headers;
mod http2;
mod limits;
mod listeners;
mod proxy_protocol;
mod queries;
mod retries;
mod routing;
mod rules;
mod smuggling;
mod support;
mod tcp;
mod telemetry;
mod tls;
mod udp;
mod upgrades;
