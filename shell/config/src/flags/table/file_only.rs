//! Settings that have a key in the configuration file and no flag.

use super::{Group::FileOnly, Kind, Row, row};

pub const ROWS: &[Row] = &[
    row("client-cert-allowed-cn", Kind::TextList, "", FileOnly, "")
        .yaml("client-transport-security.allowed-cn"),
    row("client-skip-client-san-verification", Kind::Bool, "false", FileOnly, "")
        .yaml("client-transport-security.skip-client-san-verification"),
    row("discovery-max-request-bytes", Kind::Int, "0", FileOnly, "")
        .yaml("discovery-config.client.max-request-bytes")
        .unit("bytes"),
    row("discovery-max-recv-bytes", Kind::Int, "0", FileOnly, "")
        .yaml("discovery-config.client.max-recv-bytes")
        .unit("bytes"),
    row("discovery-server-name", Kind::Text, "", FileOnly, "")
        .yaml("discovery-config.client.secure.server-name"),
    row("discovery-auth-token", Kind::Text, "", FileOnly, "").yaml("discovery-config.client.auth.token"),
];
