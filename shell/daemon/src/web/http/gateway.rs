//! Decides which requests on the client port go to the JSON gateway.

use super::wrapper;
use call::{
    HttpRequest, HttpResponse, Origin,
    http::{redirect, text_error, with_headers},
};
use config::Http;
use notation::path;

#[derive(Debug)]
pub enum GatewayRoute {
    NotGateway,
    Respond(HttpResponse),
    /// Forward to the gateway, and add these headers to the response.
    Forward(wrapper::Headers),
}

const REFUSED_NAME: &str =
    "CommonName of client sending a request against gateway will be ignored and not used as expected";

/// Routes a request. Also percent-decodes its path and rewrites `/v3beta/` to `/v3/`.
pub fn for_gateway(
    origin: &Origin,
    request: &mut HttpRequest,
    rules: &Http,
    auth_enabled: bool,
) -> GatewayRoute {
    if request.path.contains('%')
        && let Some(path) = path::decoded(&request.path)
    {
        request.path = path;
    }
    if let Some(rest) = request.path.strip_prefix("/v3beta/") {
        request.path = format!("/v3/{rest}");
    }

    let below = request.path.starts_with("/v3/");
    let is_gateway_path = below || request.path == "/v3";
    if !is_gateway_path || path::clean(&request.path) != request.path {
        return GatewayRoute::NotGateway;
    }

    // A certificate's name does not identify a caller through the gateway, so such a request is refused, as in etcd.
    let named = origin.common_name.as_ref().is_some_and(|name| !name.is_empty());
    if below && named && auth_enabled {
        return GatewayRoute::Respond(text_error(400, REFUSED_NAME));
    }

    match wrapper::check(origin, request, rules) {
        wrapper::Verdict::Refused(response) => GatewayRoute::Respond(response),
        wrapper::Verdict::Options(headers) => {
            GatewayRoute::Respond(HttpResponse { status: 200, headers, body: Default::default() })
        }
        wrapper::Verdict::Passed(headers) if below => GatewayRoute::Forward(headers),
        wrapper::Verdict::Passed(headers) => {
            GatewayRoute::Respond(with_headers(redirect(request, "/v3/"), headers))
        }
    }
}
