//! The HTTP server.

mod guard;
mod routes;

use std::{cell::Cell, collections::VecDeque, convert::Infallible, rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    task::{JoinHandle, spawn_local},
};

use crate::{link::Params, state::Console, views::Reply};
pub use guard::Guard;

/// Limits the open connections. A browser uses six.
const CONNECTIONS_MAX: usize = 128;
/// Limits the connections that have not shown the secret. The oldest is closed, so that they cannot keep the browser out.
const STRANGERS_MAX: usize = CONNECTIONS_MAX / 2;
/// A connection is closed if it has sent no request for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits a request's head, in bytes.
const HEAD_BYTES_MAX: usize = 128 << 10;
/// Limits a form, in bytes. It holds a value of etcd's default limit, at three bytes for each.
const FORM_BYTES_MAX: usize = 8 << 20;

const HTML: &str = "text/html; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";

/// Every response has these.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub async fn serve(listener: TcpListener, guard: Rc<Guard>, console: Rc<Console>) -> ! {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut strangers: VecDeque<(JoinHandle<()>, Rc<Cell<bool>>)> = VecDeque::new();
    loop {
        let slot = slots.clone().acquire_owned().await;
        let stream = ::link::tcp::accept(&listener, ::link::tcp::Profile::Go).await;

        strangers.retain(|(task, is_admitted)| !task.is_finished() && !is_admitted.get());
        let excess = strangers.len().saturating_sub(STRANGERS_MAX - 1);
        for (task, _) in strangers.drain(..excess) {
            task.abort();
        }

        let guard = guard.clone();
        let console = console.clone();
        let is_admitted = Rc::new(Cell::new(false));
        let on_admission = is_admitted.clone();
        let task = spawn_local(async move {
            let service = service_fn(|request| async {
                Ok::<_, Infallible>(with_headers(respond(request, &guard, &on_admission, &console).await))
            });
            let mut server = http1::Builder::new();
            server.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
            let _ended = server.serve_connection(TokioIo::new(stream), service).await;
            drop(slot);
        });
        strangers.push_back((task, is_admitted));
    }
}

async fn respond(
    request: Request<Incoming>,
    guard: &Guard,
    is_admitted: &Cell<bool>,
    console: &Rc<Console>,
) -> Response<Full<Bytes>> {
    let (head, body) = request.into_parts();
    let Some(path) = guard.admit(&head) else {
        return plain(
            StatusCode::FORBIDDEN,
            TEXT,
            "Enter the URL that \"quorate console\" has printed, with any port of localhost.\n",
        );
    };
    is_admitted.set(true);

    let mut query = Params::parse(head.uri.query().unwrap_or("").as_bytes());
    // An address from a bookmark or the list of downloads reveals no Secret.
    if head.headers.get("sec-fetch-site").is_some_and(|site| site == "none") {
        query = query.without("secrets");
    }

    let reply = match head.method {
        Method::GET => routes::get(console, path, query).await,
        Method::POST => match Limited::new(body, FORM_BYTES_MAX).collect().await {
            Ok(form) => routes::post(console, path, Params::parse(&form.to_bytes())).await,
            Err(_) => {
                return plain(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    TEXT,
                    "The form is too large; nothing was written.\n",
                );
            }
        },
        _ => return plain(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Only GET and POST are allowed.\n"),
    };
    encode(reply)
}

fn encode(reply: Reply) -> Response<Full<Bytes>> {
    let with = |mut response: Response<Full<Bytes>>, name: &'static str, value: String| {
        response.headers_mut().insert(name, value.parse().expect("links and numbers are ASCII"));
        response
    };

    match reply {
        Reply::Page(status, markup) => plain(status, HTML, markup.into_string()),
        Reply::Part(part) => {
            let status = if part.markup.is_some() { StatusCode::OK } else { StatusCode::NO_CONTENT };
            let response = plain(status, HTML, part.markup.unwrap_or_default().into_string());
            match part.next {
                Some((pause, link)) => {
                    with(response, "quorate-next", format!("{} {link}", pause.as_millis()))
                }
                None => response,
            }
        }
        Reply::Redirect(link) => with(plain(StatusCode::SEE_OTHER, TEXT, ""), "location", link.to_string()),
        Reply::Asset(kind, text) => plain(StatusCode::OK, kind, text),
        Reply::Download(bytes) => {
            let response = plain(StatusCode::OK, "application/octet-stream", bytes);
            with(response, "content-disposition", "attachment; filename=\"value.bin\"".into())
        }
    }
}

fn plain(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let response = Response::builder().status(status).header(header::CONTENT_TYPE, kind);
    response.body(Full::new(body.into())).expect("the header is valid")
}

fn with_headers(mut response: Response<Full<Bytes>>) -> Response<Full<Bytes>> {
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
