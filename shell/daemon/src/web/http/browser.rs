//! Refuses the requests that a web page makes through a browser, unless `--cors` lists the page's origin.
//!
//! A browser names the page in `Origin` on every WebSocket, on every `POST`, and on every `GET` whose response a page of another
//! origin could read. A page can also point its own host name at a member (DNS rebinding), and then has the member's origin. So a
//! request from its own target is admitted only if no stranger can own that name.

use call::{HttpRequest, HttpResponse, Origin, http::text_error};
use config::Http;
use notation::UrlParts;
use std::net::IpAddr;

/// The pages that show settings or the names of keys.
const PRIVATE_PAGES: [&str; 2] = ["/quorate/", "/debug/"];

/// Returns the response for a request that a page which is not listed may have made.
pub fn refusal(connection: &Origin, request: &HttpRequest, rules: &Http) -> Option<HttpResponse> {
    let host = || header(request, "host").unwrap_or_default();
    let page = match header(request, "origin") {
        Some(page) => page,
        // A `GET` to the page's own origin names no page. But no page can remove this header.
        None if is_private(request) && has(request, "accept-language") => format!("http://{}", host()),
        None => return None,
    };
    if is_listed(&page, rules) || is_own_target(&page, &host(), connection, request, rules) {
        return None;
    }

    log::warn!(origin:% = page; "refused a request from a web page; list its origin in --cors to allow it");
    Some(text_error(403, "etcd refuses requests from web pages whose origin is not listed in --cors"))
}

pub fn is_listed(page: &str, rules: &Http) -> bool {
    let page = without_default_port(page);
    rules.cors.iter().any(|listed| listed == "*" || without_default_port(listed).eq_ignore_ascii_case(page))
}

/// True if the request cannot come from a stranger's page. Some WebSocket libraries name their own target as their origin.
fn is_own_target(page: &str, host: &str, connection: &Origin, request: &HttpRequest, rules: &Http) -> bool {
    // A page can set no header of a WebSocket, and every browser's `User-Agent` begins with `Mozilla/`.
    let is_websocket = has(request, "sec-websocket-key");
    let agent = header(request, "user-agent");
    if is_websocket && agent.is_none() {
        return true;
    }

    let Ok(page) = UrlParts::parse(page) else { return false };
    let name = without_port(host);

    if is_websocket && agent.is_some_and(|agent| !agent.starts_with("Mozilla/")) {
        return without_port(&page.host).eq_ignore_ascii_case(name);
    }

    // Over TLS, the browser has checked that the name is the member's.
    let is_own_name = connection.secure
        || name.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || rules
            .advertised_hosts
            .iter()
            .chain(&rules.host_whitelist)
            .any(|own| own.eq_ignore_ascii_case(name));
    is_own_name && page.host.eq_ignore_ascii_case(host)
}

fn is_private(request: &HttpRequest) -> bool {
    PRIVATE_PAGES.iter().any(|prefix| request.path.starts_with(prefix))
}

/// Browsers leave the default port out of an origin.
fn without_default_port(origin: &str) -> &str {
    let port = if origin.starts_with("https:") { ":443" } else { ":80" };
    origin.trim_suffix(port)
}

pub fn without_port(host: &str) -> &str {
    notation::split_host_port(host).map_or(host, |(name, _)| name)
}

fn has(request: &HttpRequest, name: &str) -> bool {
    request.headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name))
}

pub fn header(request: &HttpRequest, name: &str) -> Option<String> {
    let found = request.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    found.map(|(_, value)| String::from_utf8_lossy(value).into_owned())
}
