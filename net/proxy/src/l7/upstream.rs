//! The client for the upstream cluster, shared by all callers. Each call carries its caller's token.
//!
//! With `--endpoints-auto-sync-interval`, its endpoints follow the cluster's members, and watches and renewals move along.

use crate::serve::grpc::Caller;
use client::{
    CallOptions, Client, Config, Error,
    method::{self, Unary},
};
use prost::Message;
use proto::etcdserverpb::MemberListRequest;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The timeout of the `MemberList` call that syncs the endpoints.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Upstream {
    client: Client,
}

impl Upstream {
    /// # Errors
    /// The configuration cannot be used.
    pub async fn new(config: Config) -> Result<Arc<Upstream>, Error> {
        Ok(Arc::new(Upstream { client: Client::connect(config).await? }))
    }

    /// Returns a client without a token, for the proxy's own calls.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns a client that sends the caller's token.
    pub fn client_of(&self, caller: &Caller) -> Client {
        self.client.with_token(caller.token.clone())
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
            self.client.set_endpoints(&endpoints);
        }
        Ok(())
    }
}
