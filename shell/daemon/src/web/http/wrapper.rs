//! The host whitelist and the CORS headers of the client port.

use super::browser::{self, header, without_port};
use call::{HttpRequest, HttpResponse, Origin, http::text_error};
use config::Http;

pub type Headers = Vec<(&'static str, String)>;

#[derive(Debug)]
pub enum Verdict {
    Refused(HttpResponse),
    /// An `OPTIONS` request, whose response has only these headers.
    Options(Headers),
    /// Route the request, and add these headers to the response.
    Passed(Headers),
}

/// Checks the `Host` header against the whitelist and the origin against `--cors`, and chooses the CORS headers. TLS connections skip the whitelist,
/// because the client checks the host name against the server's certificate.
pub fn check(origin: &Origin, request: &HttpRequest, rules: &Http) -> Verdict {
    let host = header(request, "host").unwrap_or_default();
    let host = without_port(&host);
    if !origin.secure && !is_host_allowed(rules, host) {
        log::warn!(host:%; "rejecting HTTP request to prevent DNS rebinding attacks");
        return Verdict::Refused(text_error(421, &refusal(host)));
    }
    if let Some(response) = browser::refusal(origin, request, rules) {
        return Verdict::Refused(response);
    }

    let headers = cors_headers(rules, header(request, "origin").as_deref());
    if request.method == "OPTIONS" { Verdict::Options(headers) } else { Verdict::Passed(headers) }
}

fn is_host_allowed(rules: &Http, host: &str) -> bool {
    let list = &rules.host_whitelist;
    list.is_empty() || list.contains("*") || list.contains(host)
}

fn refusal(host: &str) -> String {
    format!(
        "\netcd received your request, but the Host header was unrecognized.\n\n\
         Either use TLS, where any host is taken, or add the name to the list of hosts:\n  \
         etcd --host-whitelist \"{host}\"\n\n\
         This protects against DNS rebinding (CVE-2018-5702).\n"
    )
}

fn cors_headers(rules: &Http, origin: Option<&str>) -> Headers {
    let allowed = if rules.cors.contains("*") {
        "*"
    } else {
        match origin.filter(|origin| browser::is_listed(origin, rules)) {
            Some(origin) => origin,
            None => return Headers::new(),
        }
    };

    vec![
        ("Access-Control-Allow-Headers", "accept, content-type, authorization".to_string()),
        ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE".to_string()),
        ("Access-Control-Allow-Origin", allowed.to_string()),
    ]
}
