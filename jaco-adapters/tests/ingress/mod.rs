//! Tests of the ingress on real sockets, as seen by clients and upstreams.

mod churn;
mod contract;
mod differential;
mod drains;
mod edges;
mod forwarding;
mod grpc;
mod headers;
mod http2;
mod limits;
mod listeners;
mod logins;
mod previews;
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
mod versions;
