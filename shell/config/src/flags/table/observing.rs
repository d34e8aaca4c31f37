//! The flags for profiling, monitoring, logging and distributed tracing.

use super::{
    Group::{Logging, Monitoring, Tracing},
    Kind, Row, row,
};

const ROTATION: &str =
    r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#;

pub const ROWS: &[Row] = &[
    row("enable-pprof", Kind::Bool, "false", Monitoring, "Serve profiles under /debug/pprof/."),
    row(
        "metrics",
        Kind::Text,
        "basic",
        Monitoring,
        "Level of detail: basic, or extensive to add histograms for every gRPC method and the main loop.",
    ),
    row(
        "listen-metrics-urls",
        Kind::Urls,
        "",
        Monitoring,
        "Further URLs on which to serve metrics and health.",
    )
    .unit("URLs"),
    row("logger", Kind::Text, "zap", Logging, "Logger type; only zap is supported."),
    row(
        "log-outputs",
        Kind::TextSet,
        "default",
        Logging,
        "Where to log to: default, stderr, stdout, systemd/journal, files.",
    ),
    row(
        "log-level",
        Kind::Text,
        "info",
        Logging,
        "Lowest level to log: debug, info, warn, error, panic, fatal.",
    ),
    row("log-format", Kind::Text, "json", Logging, "Log format: json or console."),
    row(
        "enable-log-rotation",
        Kind::Bool,
        "false",
        Logging,
        "Rotate the log file; --log-outputs must name a single file.",
    ),
    row(
        "log-rotation-config-json",
        Kind::Text,
        ROTATION,
        Logging,
        "Log rotation and retention settings, as JSON.",
    ),
    row(
        "warning-unary-request-duration",
        Kind::Duration,
        "300ms",
        Logging,
        "Log unary requests that take longer than this, 0 for the default.",
    )
    .unit("duration"),
    row("enable-distributed-tracing", Kind::Bool, "false", Tracing, "Export traces by OTLP."),
    row(
        "distributed-tracing-address",
        Kind::Text,
        "localhost:4317",
        Tracing,
        "Address of the trace collector.",
    )
    .unit("host:port"),
    row("distributed-tracing-service-name", Kind::Text, "etcd", Tracing, "Name of the service in traces."),
    row("distributed-tracing-instance-id", Kind::Text, "", Tracing, "Name of this instance in traces."),
    row(
        "distributed-tracing-sampling-rate",
        Kind::Int,
        "0",
        Tracing,
        "Number of spans to sample per million.",
    )
    .unit("spans per million"),
];
