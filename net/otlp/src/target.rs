//! Translates the collector's address, which etcd passes to gRPC as a target, into a URI for tonic.

use std::net::Ipv6Addr;

/// The port of a target without one, as in gRPC's DNS resolver.
const DEFAULT_PORT: u16 = 443;

/// Accepts `HOST:PORT`, where either part may be missing, and the schemes `dns`, `passthrough`, `unix` and `unix-abstract`.
/// The system's resolver is used even if a `dns` target names a server.
pub(crate) fn uri(target: &str) -> String {
    match target.split_once(':') {
        Some(("unix", _)) => target.to_owned(),
        Some(("unix-abstract", name)) => format!("unix:\0{}", name.trim_prefix("//")),
        Some(("dns" | "passthrough", rest)) => {
            let path =
                rest.strip_prefix("//").and_then(|rest| rest.split_once('/')).map_or(rest, |(_, path)| path);
            tcp_uri(path.trim_start_matches('/'))
        }
        _ => tcp_uri(target),
    }
}

fn tcp_uri(address: &str) -> String {
    if address.starts_with('[') && address.ends_with(']') || !address.contains(':') {
        format!("http://{address}:{DEFAULT_PORT}")
    } else if address.parse::<Ipv6Addr>().is_ok() {
        format!("http://[{address}]:{DEFAULT_PORT}")
    } else if address.starts_with(':') {
        format!("http://localhost{address}")
    } else {
        format!("http://{address}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_become_uris() {
        for (target, expected) in [
            ("collector:4317", "http://collector:4317"),
            ("[::1]:4317", "http://[::1]:4317"),
            (":4317", "http://localhost:4317"),
            ("collector", "http://collector:443"),
            ("[::1]", "http://[::1]:443"),
            ("::1", "http://[::1]:443"),
            ("dns:///collector:4317", "http://collector:4317"),
            ("dns:collector:4317", "http://collector:4317"),
            ("dns://127.0.0.53/collector:4317", "http://collector:4317"),
            ("passthrough:///:4317", "http://localhost:4317"),
            ("unix:///run/otel", "unix:///run/otel"),
            ("unix:otel", "unix:otel"),
            ("unix-abstract:otel", "unix:\0otel"),
        ] {
            assert_eq!(uri(target), expected);
        }
    }
}
