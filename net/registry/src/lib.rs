//! Metrics in Prometheus' text format 0.0.4, for the member, the proxy and the backup agent.
//!
//! `prometheus-client` is no alternative, because it renames the counters of etcd that do not end in `_total`.

pub mod family;
pub mod grpc;
pub mod text;
pub mod value;
