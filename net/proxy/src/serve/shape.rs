//! Gives tonic's responses the trailers of grpc-go, on which some clients rely.

use super::Response;
use http::{HeaderMap, HeaderValue};
use http_body_util::BodyExt;
use tonic::{Status, body::Body};

/// Rewrites the status of a gRPC response, whether it is in the headers or in the trailers.
pub fn with_go_status(mut response: Response) -> Response {
    if response.headers().contains_key(Status::GRPC_STATUS) {
        rewrite_message(response.headers_mut());
        return response;
    }

    response.map(|body| {
        Body::new(body.map_frame(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                rewrite_message(trailers);
            }
            frame
        }))
    })
}

/// tonic omits an empty message, and escapes spaces and quotes.
fn rewrite_message(fields: &mut HeaderMap) {
    if let Some(status) = Status::from_header_map(fields) {
        let message = HeaderValue::try_from(notation::grpc_message(status.message()));
        fields.insert(Status::GRPC_MESSAGE, message.expect("printable ASCII"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_message_is_always_there_and_keeps_its_spaces() {
        let failure = with_go_status(Status::unknown("a \"b\" 5%").into_http());
        assert_eq!(failure.headers()["grpc-message"], "a \"b\" 5%25");

        let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from(0))]);
        let body = Body::new(Body::new("m".to_owned()).with_trailers(async { Some(Ok(trailers)) }));
        let success = with_go_status(Response::new(body)).collect().await.unwrap();
        assert_eq!(
            format!("{:?}", success.trailers().unwrap()),
            r#"{"grpc-status": "0", "grpc-message": ""}"#
        );
    }
}
