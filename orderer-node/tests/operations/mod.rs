//! The operations endpoint over real connections, in front of a node that is told how it is.

mod configs;
mod endpoint;
mod exposition;
mod fabric_metrics;
mod metrics;
mod metrics_reference;
mod node;
mod readiness;
mod statsd;
