//! Makes calls with failover, retries and authentication.
//!
//! A write must not be applied twice. So at first a request is only sent again if no server can have processed it: its
//! connection broke before taking it, or the server refused the stream, or ended the connection below it. This holds for
//! every kind of call, and cannot be switched off. [`token`] has the one exception.
//!
//! Beyond that, [`retry`] decides. A call makes up to [`MAX_ATTEMPTS`] attempts, each on the next connected endpoint, and
//! sleeps for [`RETRY_PAUSE`] whenever it has tried a quorum of endpoints.
//!
//! The deadline of the [`CallOptions`] covers all attempts, including the wait for a connection.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use proto::etcdserverpb as pb;
use tls::Settings;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::balancer::{Balancer, Picked, lock};
use crate::call::{Boxed, CallOptions};
use crate::channel::{Channel, Failure};
use crate::config::{Config, Login, Tls};
use crate::endpoint::{Endpoint, Security};
use crate::error::{Error, EtcdError};
use crate::method::{self, Bidirectional, Rpc, ServerStreaming, Unary};
use crate::raw::Raw;
use crate::retry::{self, Retry};
use crate::stream::{Receiver, Sender, removal};
use crate::token;
use crate::unsent::Unsent;

/// The maximum number of attempts for one unary call.
pub const MAX_ATTEMPTS: u32 = 100;
/// The pause between rounds of retries. A round has as many attempts as a majority of the endpoints: two if there are
/// three endpoints.
const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// A client of one cluster; clones share its connections.
#[derive(Debug, Clone)]
pub struct Client {
    inner: Arc<Inner>,
    /// Overrides the token of the configured login for calls through this clone.
    token: Option<AsciiMetadataValue>,
}

#[derive(Debug)]
struct Inner {
    config: Config,
    balancer: Arc<Balancer>,
    /// The token sent with each call; behind a lock because any call may renew it.
    token: Mutex<Option<AsciiMetadataValue>>,
}

impl Client {
    /// Validates the configuration and logs in if it has credentials. The first call opens the connections.
    ///
    /// # Errors
    /// The configuration is invalid, or the login is refused or exceeds the dial timeout.
    pub fn connect(mut config: Config) -> Boxed<'static, Client> {
        Box::pin(async move {
            config.validate()?;

            config.tls = match (Endpoint::parse(&config.endpoints[0]).security, config.tls) {
                (Security::Disabled, _) => None,
                (Security::Required, None) => Some(Tls::new(Settings::default()).map_err(Error::Tls)?),
                (Security::Required | Security::IfConfigured, tls) => tls,
            };

            let balancer = Balancer::new(&config);
            let call = if config.dial_timeout.is_zero() {
                CallOptions::default()
            } else {
                CallOptions::with_timeout(config.dial_timeout)
            };

            let inner = Arc::new(Inner { config, balancer, token: Mutex::new(None) });
            let client = Client { inner, token: None };
            client.log_in(call).await?;
            Ok(client)
        })
    }

    /// Returns a client that shares this one's connections and sends `token` with its calls.
    #[must_use]
    pub fn with_token(&self, token: Option<AsciiMetadataValue>) -> Client {
        Client { inner: Arc::clone(&self.inner), token }
    }

    /// Returns a client with the same settings, login and current endpoints, but with connections of its own.
    #[must_use]
    pub fn with_new_connections(&self) -> Client {
        let config = self.inner.config.clone();
        let balancer = Balancer::new(&config);
        balancer.set_endpoints(&self.current_endpoints());
        let token = Mutex::new(lock(&self.inner.token).clone());
        Client { inner: Arc::new(Inner { config, balancer, token }), token: self.token.clone() }
    }

    /// The number of other clients that share this one's connections.
    #[must_use]
    pub fn sharers(&self) -> usize {
        Arc::strong_count(&self.inner) - 1
    }

    /// The configured endpoints, unparsed.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.inner.config.endpoints
    }

    /// The endpoints in use, which [`Client::set_endpoints`] changes.
    #[must_use]
    pub fn current_endpoints(&self) -> Vec<String> {
        self.inner.balancer.endpoints()
    }

    /// Changes the endpoints of this client and its clones, but not their TLS. Calls at a removed endpoint can finish. Its
    /// bidirectional streams fail with `Unavailable`, so that watches and renewals move.
    pub fn set_endpoints(&self, endpoints: &[String]) {
        self.inner.balancer.set_endpoints(endpoints);
    }

    /// The token that calls through this client carry.
    pub(crate) fn token(&self) -> Option<AsciiMetadataValue> {
        self.token.clone().or_else(|| lock(&self.inner.token).clone())
    }

    pub(crate) fn config(&self) -> &Config {
        &self.inner.config
    }

    /// The configured login timeout.
    #[must_use]
    pub fn dial_timeout(&self) -> Duration {
        self.inner.config.dial_timeout
    }

    /// Makes a unary call.
    ///
    /// # Errors
    /// The server returns an error, the connection is lost, or the deadline expires.
    pub async fn call<Req, Resp>(
        &self,
        method: &Unary<Req, Resp>,
        call: CallOptions,
        request: Req,
    ) -> Result<Resp, Error>
    where
        Req: Message + Clone + Default + 'static,
        Resp: Message + Default + 'static,
    {
        decode(self.call_encoded(method.path, call, Raw::of(&request)).await?)
    }

    fn call_encoded(&self, path: &'static str, call: CallOptions, request: Raw) -> Boxed<'_, Raw> {
        if self.inner.config.disable_retries {
            return self.attempt(path, call, request);
        }

        Box::pin(async move {
            let mut failures = 0;
            loop {
                let error = match self.attempt(path, call, request.clone()).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };

                self.log_failure(path, failures, &error);
                failures += 1;
                self.prepare_retry(path, call, failures, error).await?;
            }
        })
    }

    /// Waits until the next attempt of a call is due, or returns the last `error` if the call is not retried.
    pub(crate) fn prepare_retry(
        &self,
        path: &str,
        call: CallOptions,
        failures: u32,
        error: Error,
    ) -> Boxed<'_, ()> {
        let Config { disable_retries, login, .. } = &self.inner.config;
        let retry = match Rpc::with_path(path) {
            Some(rpc) if !disable_retries && failures < MAX_ATTEMPTS => {
                retry::decide(rpc, &error, login, self.current_endpoints().len())
            }
            _ => Retry::No,
        };

        Box::pin(async move {
            match retry {
                Retry::No => return Err(error),
                Retry::Yes => {}
                Retry::AfterLogin => self.log_in(call).await?,
            }
            self.pause_after(failures, call).await
        })
    }

    /// Opens a bidirectional stream and sends `first`, because the server may withhold its response headers until it
    /// has received a request.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn duplex<Req, Resp>(
        &self,
        method: &Bidirectional<Req, Resp>,
        call: CallOptions,
        first: Req,
    ) -> Result<(Sender<Req>, Receiver<Resp>), Error>
    where
        Req: Message + Clone + Default + 'static,
        Resp: Message + Default + 'static,
    {
        self.log_in(call).await?;

        let open = |mut grpc: Grpc<Channel>, first: Unsent<Req>, is_removed: watch::Receiver<bool>| async move {
            let (queue, requests) = mpsc::unbounded_channel();
            let request = self.request(call, first.chain(UnboundedReceiverStream::new(requests)));
            let response = tokio::select! {
                response = grpc.streaming(request, path(method.path), ProstCodec::<Req, Resp>::default()) => response?,
                status = removal(is_removed.clone()) => return Err(status),
            };
            Ok((Sender(queue), Receiver::new(call, response.into_inner()).until(is_removed)))
        };
        self.send(call, first, open).await
    }

    /// Opens a stream of responses.
    pub(crate) async fn open<Req, Resp>(
        &self,
        method: &ServerStreaming<Req, Resp>,
        call: CallOptions,
        request: Req,
    ) -> Result<Receiver<Resp>, Error>
    where
        Req: Message + Clone + Default + 'static,
        Resp: Message + Default + 'static,
    {
        let open = |mut grpc: Grpc<Channel>, request, _| async move {
            grpc.streaming(self.request(call, request), path(method.path), ProstCodec::<Req, Resp>::default())
                .await
        };
        let response = self.send(call, request, open).await?;
        Ok(Receiver::new(call, response.into_inner()))
    }

    /// Sleeps for [`RETRY_PAUSE`] if a round of retries has just ended.
    async fn pause_after(&self, failures: u32, call: CallOptions) -> Result<(), Error> {
        let quorum = units::quorum(self.current_endpoints().len());
        if (failures as usize).is_multiple_of(quorum) {
            call.bound(tokio::time::sleep(RETRY_PAUSE)).await?;
        }
        Ok(())
    }

    fn attempt(&self, at: &'static str, call: CallOptions, request: Raw) -> Boxed<'_, Raw> {
        Box::pin(async move {
            self.check_size(request.encoded_len())?;

            let unary = |mut grpc: Grpc<Channel>, request, _| async move {
                grpc.client_streaming(
                    self.request(call, request),
                    path(at),
                    ProstCodec::<Raw, Raw>::default(),
                )
                .await
            };
            let response = self.send(call, request, unary).await?;
            Ok(response.into_inner())
        })
    }

    /// Starts a call with `start`, and tries the next connection while no server can have processed `message`. `start`
    /// also gets [`Picked::is_removed`] of the endpoint.
    async fn send<Req: Clone, T, F>(
        &self,
        call: CallOptions,
        message: Req,
        start: impl Fn(Grpc<Channel>, Unsent<Req>, watch::Receiver<bool>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let token = self.token();
        let token = token.as_ref().map_or(&[][..], AsciiMetadataValue::as_bytes);
        token::check(token)?;

        let mut failures = 0;
        loop {
            let Picked { channel, is_removed } = call.bound(self.inner.balancer.pick()).await?;
            let grpc = channel.into_grpc().max_decoding_message_size(self.inner.config.recv_limit());
            let unsent = Unsent::new(message.clone());
            let status = match call.bound(start(grpc, unsent.share(), is_removed)).await? {
                Ok(started) => return Ok(started),
                Err(status) => status,
            };

            // Withdraw the message after any error, so that the connection cannot send it later.
            let was_withdrawn = unsent.withdraw().is_some();
            let is_unprocessed = match Failure::behind(&status) {
                Some(Failure::Expelled(reason)) => {
                    token::check_after_goaway(token, reason)?;
                    true
                }
                failure => failure.is_some_and(|failure| was_withdrawn || failure == Failure::Unprocessed),
            };
            failures += 1;
            if !is_unprocessed || failures == MAX_ATTEMPTS {
                return Err(call.error(&status));
            }

            // A balancer ends its connections routinely, and a call may meet the old one twice before it is seen closed.
            if failures > 2 {
                self.pause_after(failures, call).await?;
            }
        }
    }

    fn request<T>(&self, call: CallOptions, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(deadline) = call.deadline {
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        }

        let metadata = request.metadata_mut();
        metadata.insert("client-api-version", AsciiMetadataValue::from_static(crate::API_VERSION));
        if call.ignores_certificate {
            metadata.insert("grpcgateway-accept", AsciiMetadataValue::from_static("*/*"));
        }
        if call.require_leader {
            metadata.insert("hasleader", AsciiMetadataValue::from_static("true"));
        }
        if let Some(token) = self.token() {
            metadata.insert("token", token);
        }
        request
    }

    /// Checks the size of a request message against the configured limit.
    ///
    /// # Errors
    /// The message is too large.
    pub fn check_size(&self, size: usize) -> Result<(), Error> {
        let limit = self.inner.config.send_limit();
        if size > limit {
            return Err(Error::Status {
                code: Code::ResourceExhausted,
                message: format!("trying to send message larger than max ({size} vs. {limit})"),
            });
        }
        Ok(())
    }

    /// Obtains the token of the configured login.
    pub(crate) fn log_in(&self, call: CallOptions) -> Boxed<'_, ()> {
        Box::pin(async move {
            let token = match &self.inner.config.login {
                Login::Anonymous => return Ok(()),
                Login::Token(token) => token.clone(),
                Login::Password { user, password } if user.is_empty() || password.is_empty() => return Ok(()),
                Login::Password { user, password } => {
                    let request = pb::AuthenticateRequest { name: user.clone(), password: password.clone() };
                    match self.call(&method::AUTHENTICATE, call, request).await {
                        Ok(response) => response.token,
                        // A cluster without authentication needs no token.
                        Err(error) if error.is(EtcdError::AuthNotEnabled) => String::new(),
                        Err(error) => return Err(error),
                    }
                }
            };

            let value =
                if token.is_empty() { None } else { AsciiMetadataValue::try_from(token.as_str()).ok() };
            *lock(&self.inner.token) = value;
            Ok(())
        })
    }

    fn log_failure(&self, method: &str, attempt: u32, error: &Error) {
        let mut text = error.rpc_text();
        if *error == Error::DeadlineExceeded
            && let Some(dial) = self.inner.balancer.last_error()
        {
            text = format!(
                "rpc error: code = DeadlineExceeded desc = latest balancer error: connection error: desc = \
                 \"{dial}\""
            );
        }

        log::warn!(target: self.inner.config.logger, target = self.target_name().as_str(), method = method,
            attempt = attempt, error = text.as_str(); "retrying of unary invoker failed");
    }

    fn target_name(&self) -> String {
        format!(
            "etcd-endpoints://{:p}/{}",
            Arc::as_ptr(&self.inner),
            Endpoint::parse(&self.endpoints()[0]).address
        )
    }
}

fn decode<M: Message + Default>(response: Raw) -> Result<M, Error> {
    M::decode(response.0).map_err(|error| Error::Status { code: Code::Internal, message: error.to_string() })
}

fn path(text: &'static str) -> PathAndQuery {
    PathAndQuery::from_static(text)
}
