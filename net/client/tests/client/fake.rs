//! A fake gRPC server that passes every call, with its undecoded first message, to one closure.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use h2::Reason;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// The maximum number of queued frames in one response.
const FRAMES: usize = 16;

pub struct FakeServer {
    pub address: String,
    state: Arc<State>,
    /// Incremented to close all open connections.
    disconnect: watch::Sender<u32>,
}

struct State {
    calls: Mutex<Vec<String>>,
    count: watch::Sender<usize>,
    connections: AtomicUsize,
    /// The streams that were left open.
    open: Mutex<Vec<mpsc::Sender<Sent>>>,
    stopped: AtomicBool,
    handler: Box<dyn Fn(&Call) -> Reply + Send + Sync>,
}

/// A received call: its path, its first message and the metadata that tests check.
pub struct Call<'a> {
    pub path: &'a str,
    pub token: &'a str,
    pub api_version: &'a str,
    pub require_leader: bool,
    message: Bytes,
}

impl Call<'_> {
    pub fn decode<M: Message + Default>(&self) -> M {
        M::decode(self.message.clone()).unwrap()
    }
}

pub enum Reply {
    Messages {
        messages: Vec<Vec<u8>>,
        end: Option<Status>,
    },
    Fail(Status),
    /// Resets the stream instead of a response.
    Reset(Reason),
    /// Responds with this HTTP status and a page, as a balancer does.
    Page(u16),
    /// Never responds.
    Hang,
}

impl Reply {
    pub fn message(message: &impl Message) -> Reply {
        Reply::Messages { messages: vec![message.encode_to_vec()], end: Some(Status::ok("")) }
    }

    pub fn messages(messages: &[impl Message], end: Option<Status>) -> Reply {
        Reply::Messages { messages: messages.iter().map(Message::encode_to_vec).collect(), end }
    }

    /// Sends the messages and leaves the stream open.
    pub fn messages_and_wait(messages: &[impl Message]) -> Reply {
        Reply::messages(messages, None)
    }
}

impl FakeServer {
    pub async fn start(handler: impl Fn(&Call) -> Reply + Send + Sync + 'static) -> FakeServer {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(State {
            calls: Mutex::default(),
            count: watch::channel(0).0,
            connections: AtomicUsize::new(0),
            open: Mutex::default(),
            stopped: AtomicBool::new(false),
            handler: Box::new(handler),
        });
        let (disconnect, disconnects) = watch::channel(0);
        tokio::spawn(accept(listener, state.clone(), disconnects));
        FakeServer { address, state, disconnect }
    }

    /// Paths of the calls so far.
    pub fn calls(&self) -> Vec<String> {
        self.state.calls.lock().unwrap().clone()
    }

    /// The number of connections so far.
    pub fn connections(&self) -> usize {
        self.state.connections.load(Ordering::Relaxed)
    }

    pub fn reset_streams(&self, reason: Reason) {
        for stream in self.state.open.lock().unwrap().drain(..) {
            let _closed = stream.try_send(Err(reason.into()));
        }
    }

    pub async fn wait_for_calls(&self, calls: usize) {
        self.state.count.subscribe().wait_for(|count| *count >= calls).await.unwrap();
    }

    /// Ends all connections once this many calls have arrived.
    pub async fn close_connections_after(&self, calls: usize) {
        self.wait_for_calls(calls).await;
        self.disconnect.send_modify(|disconnects| *disconnects += 1);
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.state.stopped.store(true, Ordering::Relaxed);
    }
}

async fn accept(listener: TcpListener, state: Arc<State>, disconnects: watch::Receiver<u32>) {
    while let Ok((stream, _)) = listener.accept().await {
        if state.stopped.load(Ordering::Relaxed) {
            return;
        }
        state.connections.fetch_add(1, Ordering::Relaxed);
        let service = Service(state.clone());
        let mut disconnects = disconnects.clone();
        disconnects.mark_unchanged();
        tokio::spawn(async move {
            let connection = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                .max_header_list_size(1 << 20)
                .serve_connection(
                    TokioIo::new(stream),
                    hyper_util::service::TowerToHyperService::new(service),
                );
            tokio::select! {
                _ = connection => {}
                _ = disconnects.changed() => {}
            }
        });
    }
}

type Sent = Result<Frame<Bytes>, h2::Error>;
type Body = StreamBody<ReceiverStream<Sent>>;

#[derive(Clone)]
struct Service(Arc<State>);

impl tower::Service<Request<hyper::body::Incoming>> for Service {
    type Response = Response<Body>;
    type Error = h2::Error;
    type Future = std::pin::Pin<Box<dyn Future<Output = Result<Self::Response, h2::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<hyper::body::Incoming>) -> Self::Future {
        let state = self.0.clone();
        Box::pin(async move { state.respond(request).await })
    }
}

impl State {
    async fn respond(
        &self,
        mut request: Request<hyper::body::Incoming>,
    ) -> Result<Response<Body>, h2::Error> {
        let message = first_message(request.body_mut()).await;
        let header = |name: &str| request.headers().get(name).map_or("", |value| value.to_str().unwrap());
        let path = request.uri().path();
        self.calls.lock().unwrap().push(path.to_owned());
        let call = Call {
            path,
            token: header("token"),
            api_version: header("client-api-version"),
            require_leader: header("hasleader") == "true",
            message,
        };
        let reply = (self.handler)(&call);
        self.count.send_modify(|count| *count += 1);
        let (sender, frames) = mpsc::channel(FRAMES);
        let (messages, end) = match reply {
            Reply::Messages { messages, end } => (messages, end),
            Reply::Fail(status) => (Vec::new(), Some(status)),
            Reply::Reset(reason) => return Err(reason.into()),
            Reply::Page(status) => {
                sender.send(Ok(Frame::data("<html></html>".into()))).await.unwrap();
                let page = Response::builder().status(status).header("content-type", "text/html");
                return Ok(page.body(StreamBody::new(ReceiverStream::new(frames))).unwrap());
            }
            Reply::Hang => std::future::pending().await,
        };
        for message in messages {
            sender.send(Ok(Frame::data(frame(&message)))).await.unwrap();
        }
        match end {
            Some(status) => sender.send(Ok(Frame::trailers(trailers(&status)))).await.unwrap(),
            None => self.open.lock().unwrap().push(sender),
        }
        let mut response = Response::new(StreamBody::new(ReceiverStream::new(frames)));
        response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
        Ok(response)
    }
}

/// Reads the first gRPC message without waiting for the end of the body.
async fn first_message(body: &mut hyper::body::Incoming) -> Bytes {
    let mut bytes = Vec::new();
    loop {
        if let Some(length) = bytes.get(1..5) {
            let length = u32::from_be_bytes(<[u8; 4]>::try_from(length).unwrap()) as usize;
            if bytes.len() >= 5 + length {
                return bytes[5..5 + length].to_vec().into();
            }
        }
        let frame = body.frame().await.unwrap().unwrap();
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
}

fn frame(message: &[u8]) -> Bytes {
    let mut out = vec![0];
    out.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    out.extend_from_slice(message);
    out.into()
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from(i32::from(status.code())));
    trailers.insert("grpc-message", HeaderValue::from_str(status.message()).unwrap());
    trailers
}
