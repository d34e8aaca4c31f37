//! Verifies a member's own peer certificates as its peers would, after each load.
//!
//! The member's own CAs, allowed names and revocation list stand in for those of its peers. They may differ, so a refusal is
//! only reported, and the certificate is still used.

use crate::{
    Acceptor, Connector,
    credentials::{Loaded, is_same},
    verify::Sender,
    x509::{Period, Timestamp, revocation::RevocationList},
};
use std::sync::Arc;

/// Dates have their own warnings, from the [`ExpiryMonitor`](crate::ExpiryMonitor).
const ANY_TIME: Period = Period { from: Timestamp(i64::MIN), until: Timestamp(i64::MAX) };

#[derive(Debug)]
pub struct PeerCheck {
    acceptor: Arc<Acceptor>,
    connector: Arc<Connector>,
    /// The hosts of the advertised `https` peer URLs.
    hosts: Vec<String>,
    checked: Option<Inputs>,
    refusal: Option<String>,
}

#[derive(Debug)]
struct Inputs {
    incoming: Loaded,
    outgoing: Loaded,
    revoked: Option<Arc<RevocationList>>,
}

impl PeerCheck {
    pub fn new(acceptor: Arc<Acceptor>, connector: Arc<Connector>, hosts: Vec<String>) -> PeerCheck {
        PeerCheck { acceptor, connector, hosts, checked: None, refusal: None }
    }

    /// Returns the reason why peers would refuse this member, and logs a new one. Blocks while it reads the files.
    pub fn refusal(&mut self) -> Option<&str> {
        let inputs = Inputs {
            incoming: self.acceptor.credentials.current(),
            outgoing: self.connector.credentials.current(),
            revoked: self.acceptor.credentials.readable_list(),
        };

        if !self.checked.as_ref().is_some_and(|checked| checked.is_same(&inputs)) {
            let refusal = self.check(&inputs).err();
            if refusal != self.refusal
                && let Some(error) = &refusal
            {
                log::warn!(
                    error,
                    action = "renew the certificate before any member restarts",
                    see = "docs/tls.md#which-certificates-are-accepted";
                    "peers would refuse this member's peer certificate"
                );
            }
            self.refusal = refusal;
            self.checked = Some(inputs);
        }
        self.refusal.as_deref()
    }

    fn check(&self, Inputs { incoming, outgoing, revoked }: &Inputs) -> Result<(), String> {
        let check = |presenter: &Loaded, verifier: &Loaded, sender, host: Option<&str>| {
            let (Some(key), Some(trust)) = (&presenter.key, &verifier.trust) else { return Ok(()) };
            trust.check_chain(&key.cert, sender, host, ANY_TIME)?;
            revoked.as_ref().map_or(Ok(()), |list| list.check_chain(&key.cert))
        };

        for host in &self.hosts {
            let name = self.connector.name_of(host)?;
            check(incoming, outgoing, Sender::Server, Some(&name.to_str()))
                .map_err(|cause| format!("as a server: {cause}"))?;
            check(outgoing, incoming, Sender::Client, None)
                .map_err(|cause| format!("as a client: {cause}"))?;
        }
        Ok(())
    }
}

impl Inputs {
    fn is_same(&self, other: &Inputs) -> bool {
        self.incoming.is_same(&other.incoming)
            && self.outgoing.is_same(&other.outgoing)
            && is_same(&self.revoked, &other.revoked)
    }
}
