//! The key pair, the CAs and the revocation list of one side of a handshake, and the rustls configuration that they give.
//!
//! Each of the three reloads by itself. So an unusable key cannot hold back the removal of a CA, and a damaged CA file cannot
//! hold back a renewal.

use crate::{
    KeyPairFiles, Pass, Settings,
    admissions::{Admissions, Rules},
    certificates,
    files::{FileCache, StrictFile},
    verify::{Sender, Trust},
    x509::revocation::RevocationList,
};
use rustls::sign::CertifiedKey;
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

/// `C` is the configuration.
#[derive(Debug)]
pub(crate) struct Credentials<C> {
    pub settings: Settings,
    /// The role of the other side.
    remote: Sender,
    /// `None` for a client without a certificate.
    key: Option<FileCache<CertifiedKey>>,
    /// `None` if the other side is not verified.
    trust: Option<FileCache<Trust>>,
    pub revoked: Option<Arc<StrictFile<RevocationList>>>,
    admissions: Arc<Admissions>,
    config: Mutex<Option<(Loaded, C)>>,
}

/// The key pair and the CAs that are in use.
#[derive(Clone, Debug)]
pub(crate) struct Loaded {
    pub key: Option<Arc<CertifiedKey>>,
    pub trust: Option<Arc<Trust>>,
}

impl Loaded {
    /// True if nothing was reloaded between the two.
    pub(crate) fn is_same(&self, other: &Loaded) -> bool {
        is_same(&self.key, &other.key) && is_same(&self.trust, &other.trust)
    }
}

pub(crate) fn is_same<T>(one: &Option<Arc<T>>, other: &Option<Arc<T>>) -> bool {
    one.as_ref().map(Arc::as_ptr) == other.as_ref().map(Arc::as_ptr)
}

impl<C: Clone> Credentials<C> {
    pub(crate) fn load(settings: Settings, remote: Sender) -> Result<Credentials<C>, String> {
        let pair = own_pair(&settings, remote);
        let load_key = || {
            let paths = pair.into_iter().flat_map(|pair| [pair.certificate.clone(), pair.key.clone()]);
            FileCache::load(paths.collect(), settings.identity.clone(), || load_key(&settings, remote))
        };
        let has_key = pair.is_some() || settings.identity.is_some();
        let key = (has_key || remote == Sender::Client).then(load_key).transpose()?;

        let verifies_clients = settings.verifies_clients();
        let verifies = match remote {
            Sender::Client => verifies_clients,
            Sender::Server => !settings.insecure_skip_verify,
        };
        let load_trust = || {
            let paths = settings.ca_file.iter().cloned().collect();
            FileCache::load(paths, settings.identity.clone(), || Trust::load(&settings))
        };
        let trust = verifies.then(load_trust).transpose()?;

        let list = if verifies && verifies_clients { settings.crl_file.clone() } else { None };
        let revoked = list.map(|path| Arc::new(StrictFile::new(path)));
        Ok(Credentials {
            settings,
            remote,
            key,
            trust,
            revoked,
            admissions: Arc::default(),
            config: Mutex::new(None),
        })
    }

    /// Reloads the files that have changed.
    pub(crate) fn current(&self) -> Loaded {
        Loaded {
            key: self.key.as_ref().map(|key| key.current(|| load_key(&self.settings, self.remote))),
            trust: self.trust.as_ref().map(|trust| trust.current(|| Trust::load(&self.settings))),
        }
    }

    /// Returns the revocation list, if there is one and it can be read.
    pub(crate) fn readable_list(&self) -> Option<Arc<RevocationList>> {
        self.revoked.as_ref()?.current(certificates::revoked).ok()
    }

    /// Returns the configuration for the current files. Calls `build` only after a reload.
    pub(crate) fn config(&self, build: impl FnOnce(Loaded) -> C) -> C {
        let mut config = self.config.lock().unwrap_or_else(PoisonError::into_inner);
        let loaded = self.current();
        match &*config {
            Some((known, config)) if known.is_same(&loaded) => config.clone(),
            _ => config.insert((loaded.clone(), build(loaded))).1.clone(),
        }
    }

    pub(crate) fn pass(&self) -> Option<Pass> {
        let identity = self.settings.verifying_identity().cloned();
        self.trust.is_some().then(|| Pass::new(self.admissions.clone(), identity))
    }

    /// Returns false if a file is unusable. The previous version of a key pair or CA file is then still in use.
    pub(crate) fn refresh(&self, now: Instant) -> bool {
        self.admissions.review(self.remote, now, || {
            let Loaded { key, trust } = self.current();
            let own_leaf = key.and_then(|key| key.cert.first().cloned());
            Some(Rules { trust: trust?, revoked: self.readable_list(), own_leaf })
        });
        !self.key.as_ref().is_some_and(FileCache::is_stale)
            && !self.trust.as_ref().is_some_and(FileCache::is_stale)
            && (self.revoked.is_none() || self.readable_list().is_some())
    }
}

fn own_pair(settings: &Settings, remote: Sender) -> Option<&KeyPairFiles> {
    match remote {
        Sender::Client => settings.certificate.as_ref(),
        Sender::Server => settings.client_certificate.as_ref().or(settings.certificate.as_ref()),
    }
}

fn load_key(settings: &Settings, remote: Sender) -> Result<CertifiedKey, String> {
    match (&settings.identity, own_pair(settings, remote)) {
        (_, Some(pair)) => certificates::key_pair(pair, &settings.provider()),
        (Some(identity), None) => identity.issue(&settings.provider()),
        (None, None) => Err("KeyFile and CertFile are not presented".into()),
    }
}
