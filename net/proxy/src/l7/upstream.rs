//! The client for the upstream cluster, shared by all callers. Each call carries its caller's token.
//!
//! Each token needs streams of its own for watches and renewals, and a server limits the streams of a connection. So only
//! the first of them share the connection of the calls, and never keep a call waiting. The others use further connections.
//!
//! With `--endpoints-auto-sync-interval`, its endpoints follow the cluster's members, and watches and renewals move along.

use crate::serve::grpc::Caller;
use client::{
    CallOptions, Client, Config, Error,
    method::{self, Unary},
};
use prost::Message;
use proto::etcdserverpb::MemberListRequest;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tonic::metadata::AsciiMetadataValue;

/// The timeout of the `MemberList` call that syncs the endpoints.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Limit on the lasting streams of one connection. HTTP/2 recommends that servers allow at least 100, and nginx allows 128.
const STREAMS_PER_CONNECTION: usize = 64;

#[derive(Debug)]
pub struct Upstream {
    client: Client,
    /// The owner of each lasting stream holds a clone of one of these. The first is `client`.
    for_streams: Mutex<Vec<Client>>,
}

impl Upstream {
    /// # Errors
    /// The configuration cannot be used.
    pub async fn new(config: Config) -> Result<Arc<Upstream>, Error> {
        let client = Client::connect(config).await?;
        Ok(Arc::new(Upstream { for_streams: Mutex::new(vec![client.clone()]), client }))
    }

    /// Returns a client without a token, for the proxy's own calls.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns a client that sends the caller's token.
    pub fn client_of(&self, caller: &Caller) -> Client {
        self.client.with_token(caller.token.clone())
    }

    /// Returns a client for one lasting stream. Keep it for as long as the stream is open.
    pub fn client_for_stream(&self, token: Option<AsciiMetadataValue>) -> Client {
        let mut clients = self.for_streams();
        let has_room = |client: &&Client| client.sharers() < STREAMS_PER_CONNECTION;
        if let Some(client) = clients.iter().find(has_room).map(|client| client.with_token(token.clone())) {
            clients.retain(|client| client.sharers() > 0);
            return client;
        }

        let client = self.client.with_new_connections();
        clients.push(client.clone());
        client.with_token(token)
    }

    fn for_streams(&self) -> MutexGuard<'_, Vec<Client>> {
        self.for_streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a unary call with the caller's token and deadline.
    pub async fn call<Req, Resp>(
        &self,
        caller: &Caller,
        method: &Unary<Req, Resp>,
        request: Req,
    ) -> Result<Resp, Error>
    where
        Req: Message + Clone + Default + 'static,
        Resp: Message + Default + 'static,
    {
        self.client_of(caller).call(method, caller.call, request).await
    }

    /// Refreshes the endpoints from the member list every `interval`.
    pub async fn keep_in_sync(self: Arc<Self>, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            if let Err(error) = self.sync().await {
                log::warn!(error:% = error; "Auto sync endpoints failed.");
            }
        }
    }

    async fn sync(&self) -> Result<(), Error> {
        let request = MemberListRequest { linearizable: true };
        let members = self
            .client
            .call(&method::MEMBER_LIST, CallOptions::with_timeout(SYNC_TIMEOUT), request)
            .await?
            .members;

        // A member without a name has not started yet.
        let voters = members.into_iter().filter(|member| !member.name.is_empty() && !member.is_learner);
        let endpoints: Vec<String> = voters.flat_map(|member| member.client_ur_ls).collect();
        let old = self.client.current_endpoints();
        if !endpoints.is_empty() && BTreeSet::from_iter(&endpoints) != BTreeSet::from_iter(&old) {
            log::info!(endpoints:serde = endpoints; "set etcd endpoints by autoSync");
            self.for_streams().iter().for_each(|client| client.set_endpoints(&endpoints));
        }
        Ok(())
    }
}
