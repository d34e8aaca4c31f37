//! The flags of the help sections "Security" and "Auth".

use super::{
    Group::{Auth, Security},
    Kind, Row, row,
};

pub const ROWS: &[Row] = &[
    row("cert-file", Kind::Text, "", Security, "Certificate shown to clients.")
        .yaml("client-transport-security.cert-file")
        .unit("path"),
    row("key-file", Kind::Text, "", Security, "Key of the certificate shown to clients.")
        .yaml("client-transport-security.key-file")
        .unit("path"),
    row("client-cert-auth", Kind::Bool, "false", Security, "Require a certificate from clients.")
        .yaml("client-transport-security.client-cert-auth"),
    row(
        "client-cert-file",
        Kind::Text,
        "",
        Security,
        "Client certificate for connections to this server itself.",
    )
    .yaml("client-transport-security.client-cert-file")
    .unit("path"),
    row("client-key-file", Kind::Text, "", Security, "Key of --client-cert-file.")
        .yaml("client-transport-security.client-key-file")
        .unit("path"),
    row("client-crl-file", Kind::Text, "", Security, "Revocation list for client certificates.")
        .unit("path")
        .no_yaml(),
    row(
        "client-cert-allowed-hostname",
        Kind::TextList,
        "",
        Security,
        "Host names allowed in client certificates.",
    )
    .yaml("client-transport-security.allowed-hostname"),
    row("trusted-ca-file", Kind::Text, "", Security, "Trusted CAs for client certificates.")
        .yaml("client-transport-security.trusted-ca-file")
        .unit("path"),
    row("auto-tls", Kind::Bool, "false", Security, "Generate the certificate shown to clients.")
        .yaml("client-transport-security.auto-tls"),
    row("peer-cert-file", Kind::Text, "", Security, "Certificate shown to members.")
        .yaml("peer-transport-security.cert-file")
        .unit("path"),
    row("peer-key-file", Kind::Text, "", Security, "Key of the certificate shown to members.")
        .yaml("peer-transport-security.key-file")
        .unit("path"),
    row("peer-client-cert-auth", Kind::Bool, "false", Security, "Require a certificate from peers.")
        .yaml("peer-transport-security.client-cert-auth"),
    row("peer-client-cert-file", Kind::Text, "", Security, "Certificate to dial members with.")
        .yaml("peer-transport-security.client-cert-file")
        .unit("path"),
    row("peer-client-key-file", Kind::Text, "", Security, "Key of --peer-client-cert-file.")
        .yaml("peer-transport-security.client-key-file")
        .unit("path"),
    row("peer-trusted-ca-file", Kind::Text, "", Security, "Trusted CAs for peer certificates.")
        .yaml("peer-transport-security.trusted-ca-file")
        .unit("path"),
    row("peer-cert-allowed-cn", Kind::TextList, "", Security, "Common names allowed in peer certificates.")
        .yaml("peer-transport-security.allowed-cn"),
    row(
        "peer-cert-allowed-hostname",
        Kind::TextList,
        "",
        Security,
        "Host names allowed in peer certificates.",
    )
    .yaml("peer-transport-security.allowed-hostname"),
    row("peer-auto-tls", Kind::Bool, "false", Security, "Generate the certificate shown to members.")
        .yaml("peer-transport-security.auto-tls"),
    row("self-signed-cert-validity", Kind::Uint, "1", Security, "Validity of generated certificates.")
        .unit("years"),
    row("peer-crl-file", Kind::Text, "", Security, "Revocation list for peer certificates.")
        .unit("path")
        .no_yaml(),
    row("cipher-suites", Kind::TextList, "", Security, "Cipher suites for TLS 1.2."),
    row("cors", Kind::Origins, "", Security, "Origins of the web pages that may send requests; * for all.")
        .unit("origins"),
    row(
        "host-whitelist",
        Kind::TextSet,
        "*",
        Security,
        "Host names accepted in plain HTTP requests; * or empty for all.",
    )
    .unit("host names"),
    row("tls-min-version", Kind::Text, "TLS1.2", Security, "Lowest version of TLS: TLS1.2 or TLS1.3."),
    row("tls-max-version", Kind::Text, "", Security, "Highest version of TLS; by default the newest."),
    row("auth-token", Kind::Text, "simple", Auth, "Kind of token for logged-in users, and its options."),
    row("bcrypt-cost", Kind::Uint, "10", Auth, "Cost of hashing a password, 4 to 31."),
    row("auth-token-ttl", Kind::Uint, "300", Auth, "Lifetime of a token.").unit("seconds"),
];
