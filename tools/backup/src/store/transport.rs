//! The HTTP client under `object_store`. It verifies certificates by Go's rules, and limits how long a transfer may
//! stall, never how long it may take.
//!
//! `object_store` signs the requests, so that we need no such code. They go through reqwest with the verifier of
//! `net/tls`, which accepts a store's self-signed certificate where Go does.

use std::{
    convert::Infallible,
    error::Error,
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures_util::stream;
use http::{
    HeaderValue, StatusCode, Uri,
    header::{AUTHORIZATION, CONTENT_LENGTH},
};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use object_store::{
    ClientConfigKey, ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
};
use reqwest::{Body, Client, NoProxy, Proxy};
use tokio::{sync::Notify, time::timeout};

use super::{listing, refusal::element};

/// Limits the handshakes of TCP and TLS. They share a slow link with the upload of a base.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for a response, for its next piece, and for TCP's acknowledgement.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// An upload reports its progress after this many bytes.
const PIECE_BYTES: usize = 16 << 10;
/// Linux buffers up to this many bytes of an upload, and sends them without visible progress.
const BUFFERED_BYTES_MAX: usize = 4 << 20;
/// The buffered bytes get the time that they need at this rate, which is about 64 kbit/s.
const BYTES_PER_SECOND_MIN: usize = 8 << 10;

#[derive(Debug)]
pub struct Connector {
    pub tls: tls::Connector,
    pub token_file: Option<TokenFile>,
    pub region: NamedRegion,
}

/// The bucket's region, once S3 has named it in a refusal. The library's errors lack the headers of a response.
pub type NamedRegion = Arc<OnceLock<String>>;

/// The file whose text authorizes a container at its service for credentials. The platform replaces it now and then.
#[derive(Clone, Debug)]
pub struct TokenFile {
    pub path: String,
    pub service: Uri,
}

impl TokenFile {
    pub const VARIABLE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

    /// `object_store` would send the file as it is, and panic on its final newline.
    fn read(&self) -> Result<HeaderValue, HttpError> {
        let failure = |reason: &str| {
            HttpError::new_boxed(HttpErrorKind::Unknown, format!("{}: {reason}", Self::VARIABLE).into())
        };
        let token = std::fs::read(&self.path).map_err(|error| failure(&notation::os_error(&error)))?;
        HeaderValue::from_str(notation::text::decode_lossy(&token).trim())
            .map_err(|_| failure("the file must hold the token on one line"))
    }
}

impl Connector {
    fn client(&self, options: &ClientOptions) -> reqwest::Result<Client> {
        let option = |key| options.get_config_value(&key);
        let allows_http = option(ClientConfigKey::AllowHttp)
            .is_some_and(|text| notation::parse_bool(&text).unwrap_or(false));

        let mut builder = Client::builder()
            .user_agent("quorate")
            .tls_backend_preconfigured(Arc::unwrap_or_clone(self.tls.config()))
            .https_only(!allows_http)
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_user_timeout(STALL_TIMEOUT);
        if let Some(url) = option(ClientConfigKey::ProxyUrl) {
            let excluded =
                option(ClientConfigKey::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        }
        builder.build()
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self
            .client(options)
            .map_err(|error| object_store::Error::Generic { store: "HTTP", source: error.into() })?;
        Ok(HttpClient::new(Transport {
            client,
            token_file: self.token_file.clone(),
            region: self.region.clone(),
        }))
    }
}

#[derive(Debug)]
struct Transport {
    client: Client,
    token_file: Option<TokenFile>,
    region: NamedRegion,
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        let is_listing = head.uri.query().is_some_and(listing::is_requested);
        let is_batch =
            head.uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "comp=batch"));
        if let Some(file) = self.token_file.as_ref().filter(|file| file.service == head.uri) {
            head.headers.insert(AUTHORIZATION, file.read()?);
        }
        let content = body.collect().await?.to_bytes();

        let progress = Arc::new(Notify::new());
        let drain_seconds = content.len().min(BUFFERED_BYTES_MAX) / BYTES_PER_SECOND_MIN;
        let body = if content.len() > PIECE_BYTES {
            head.headers.insert(CONTENT_LENGTH, content.len().into());
            in_pieces(content, progress.clone())
        } else {
            content.into()
        };

        let request = http::Request::from_parts(head, body).try_into().map_err(failed)?;
        let limit = STALL_TIMEOUT + Duration::from_secs(drain_seconds as u64);
        let mut response = unless_stalled(self.client.execute(request), &progress, limit).await?;

        let mut content = Vec::new();
        while let Some(piece) = unless_stalled(response.chunk(), &progress, STALL_TIMEOUT).await? {
            content.extend_from_slice(&piece);
        }
        if let Some(region) = named_region(&response, &content) {
            self.region.get_or_init(|| region);
        }
        if is_batch {
            check_parts(&content)?;
        }
        if is_listing && response.status().is_success() {
            let listing = listing::without_odd_names(&content);
            if !listing::is_genuine(&listing) {
                let text =
                    "the response is no listing of a bucket; is the endpoint that of the storage service?";
                return Err(HttpError::new_boxed(HttpErrorKind::Decode, text.into()));
            }
            content = listing.into();
        }
        Ok(http::Response::from(response).map(|_| content.into()))
    }
}

/// Returns the region that S3 names when it refuses a request for another. It becomes a part of a host name.
fn named_region(response: &reqwest::Response, content: &[u8]) -> Option<String> {
    if !matches!(response.status(), StatusCode::MOVED_PERMANENTLY | StatusCode::BAD_REQUEST) {
        return None;
    }

    let header = response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
    let region = header.or_else(|| element(str::from_utf8(content).ok()?, "Region"))?;
    let is_label =
        !region.is_empty() && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_label.then(|| region.to_owned())
}

/// Azure accepts a batch of deletions even if it is too busy for some of them. The library repeats only a failed request.
fn check_parts(batch: &[u8]) -> Result<(), HttpError> {
    let text = String::from_utf8_lossy(batch);
    let mut statuses = text.lines().filter_map(|line| line.strip_prefix("HTTP/1.1 "));
    match statuses.find(|status| status.starts_with('5') || status.starts_with("429")) {
        Some(status) => Err(HttpError::new_boxed(
            HttpErrorKind::Request,
            format!("a part of the batch has failed: {status}").into(),
        )),
        None => Ok(()),
    }
}

fn in_pieces(content: Bytes, progress: Arc<Notify>) -> Body {
    let pieces = (0..content.len()).step_by(PIECE_BYTES).map(move |start| {
        progress.notify_one();
        Ok::<_, Infallible>(Frame::data(content.slice(start..content.len().min(start + PIECE_BYTES))))
    });
    Body::wrap(StreamBody::new(stream::iter(pieces)))
}

/// Fails once `limit` has passed without a notification of `progress`.
async fn unless_stalled<T>(
    transfer: impl Future<Output = reqwest::Result<T>>,
    progress: &Notify,
    limit: Duration,
) -> Result<T, HttpError> {
    let stall = async { while timeout(limit, progress.notified()).await.is_ok() {} };
    tokio::select! {
        biased;
        outcome = transfer => outcome.map_err(failed),
        () = stall => {
            let text = format!("timed out after {} s without progress", limit.as_secs());
            Err(HttpError::new_boxed(HttpErrorKind::Timeout, text.into()))
        }
    }
}

/// Keeps the root cause, such as a refused connection. The kind allows a retry, since all our requests are idempotent.
fn failed(error: reqwest::Error) -> HttpError {
    let error = error.without_url();
    let mut root: &(dyn Error + 'static) = &error;
    // The `source` of an I/O error skips the error that it wraps.
    while let Some(cause) =
        root.downcast_ref().and_then(io::Error::get_ref).map(|inner| inner as _).or(root.source())
    {
        root = cause;
    }

    let text = root.downcast_ref().map_or_else(|| root.to_string(), tls::error_text);
    HttpError::new_boxed(HttpErrorKind::Request, text.into())
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn each_piece_of_an_upload_is_progress() {
        let progress = Arc::new(Notify::new());
        let mut body = in_pieces(vec![0; 2 * PIECE_BYTES + 1].into(), progress.clone());
        for length in [PIECE_BYTES, PIECE_BYTES, 1] {
            assert!(progress.notified().now_or_never().is_none());
            assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap().len(), length);
            assert!(progress.notified().now_or_never().is_some());
        }
    }

    #[tokio::test]
    async fn only_a_transfer_without_progress_times_out() {
        let progress = Notify::new();
        let began = std::time::Instant::now();
        // It makes progress at every poll, for much longer than the limit.
        let slow = async {
            while began.elapsed() < Duration::from_millis(20) {
                progress.notify_one();
                tokio::task::yield_now().await;
            }
            Ok(())
        };
        unless_stalled(slow, &progress, Duration::ZERO).await.unwrap();
        let dead = unless_stalled::<()>(std::future::pending(), &progress, Duration::ZERO).await;
        assert_eq!(dead.unwrap_err().kind(), HttpErrorKind::Timeout);
    }
}
