//! The client for the upstream cluster, shared by all callers. Each call carries its caller's token.
//!
//! With `--endpoints-auto-sync-interval`, the client is replaced when the cluster's endpoints change. Open streams keep
//! using the old one.

use crate::serve::grpc::Caller;
use client::{
    CallOptions, Client, Config, Error,
    method::{self, Unary},
};
use prost::Message;
use proto::etcdserverpb::MemberListRequest;
use std::{
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

/// The timeout of the `MemberList` call that syncs the endpoints.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Upstream {
    config: Config,
    current: RwLock<Client>,
}

impl Upstream {
    /// # Errors
    /// The configuration cannot be used.
    pub async fn new(config: Config) -> Result<Arc<Upstream>, Error> {
        let client = Client::connect(config.clone()).await?;
        Ok(Arc::new(Upstream { config, current: RwLock::new(client) }))
    }

    /// Returns a client without a token, for the proxy's own calls.
    pub fn client(&self) -> Client {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns a client that sends the caller's token.
    pub fn client_of(&self, caller: &Caller) -> Client {
        self.client().with_token(caller.token.clone())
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
                log::info!(error:% = error; "Auto sync endpoints failed.");
            }
        }
    }

    async fn sync(&self) -> Result<(), Error> {
        let request = MemberListRequest { linearizable: true };
        let client = self.client();
        let members = client
            .call(&method::MEMBER_LIST, CallOptions::with_timeout(SYNC_TIMEOUT), request)
            .await?
            .members;

        // A member without a name has not started yet.
        let voters = members.into_iter().filter(|member| !member.name.is_empty() && !member.is_learner);
        let endpoints: Vec<String> = voters.flat_map(|member| member.client_ur_ls).collect();
        if endpoints.is_empty() || endpoints == client.endpoints() {
            return Ok(());
        }

        log::info!(endpoints:serde = endpoints; "set etcd endpoints by autoSync");
        let client = Client::connect(Config { endpoints, ..self.config.clone() }).await?;
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = client;
        Ok(())
    }
}
