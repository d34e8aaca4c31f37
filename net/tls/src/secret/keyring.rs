//! The secrets in a file. The first signs, and all are trusted. A file that becomes unusable changes nothing.

use super::{
    authority::{Authority, Port},
    clients::Clients,
    text::{self, REMEDY, Secret},
};
use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, RwLock},
};

/// Size limit of the secret file: room for about 50 secrets. A longer file is taken to be the wrong file.
const FILE_BYTES_MAX: usize = 4096;

pub struct Keyring {
    path: PathBuf,
    /// False for a pipe, which can be read only once.
    is_followed: bool,
    /// Never locked during a read of the file, because the main loop takes it.
    secrets: RwLock<Arc<Secrets>>,
    /// The error of the last read. The lock puts the reads in order.
    error: Mutex<Option<String>>,
    /// The clients without a certificate. Nothing tells which secrets they trust.
    pub uncertified: Clients,
}

/// One content of the file.
pub struct Secrets {
    /// Rises with each change.
    pub(super) generation: u64,
    entries: Vec<Arc<Entry>>,
}

/// One secret and its CAs.
pub struct Entry {
    secret: Secret,
    pub fingerprint: String,
    client: Authority,
    peer: Authority,
    pub clients: Clients,
}

impl Entry {
    fn derive(secret: Secret) -> Result<Arc<Entry>, String> {
        let client = Authority::derive(&secret, Port::Client)?;
        let peer = Authority::derive(&secret, Port::Peer)?;
        Ok(Arc::new(Entry {
            fingerprint: secret.fingerprint(),
            secret,
            client,
            peer,
            clients: Clients::default(),
        }))
    }

    pub fn authority(&self, port: Port) -> &Authority {
        match port {
            Port::Client => &self.client,
            Port::Peer => &self.peer,
        }
    }
}

impl Secrets {
    pub fn signer(&self) -> &Entry {
        &self.entries[0]
    }

    /// Begins with the signer.
    pub fn trusted(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().map(Arc::as_ref)
    }

    pub fn fingerprints(&self) -> Vec<&str> {
        self.trusted().map(|entry| entry.fingerprint.as_str()).collect()
    }

    pub(super) fn find(&self, fingerprint: &str) -> Option<&Entry> {
        self.trusted().find(|entry| entry.fingerprint == fingerprint)
    }
}

impl Keyring {
    /// # Errors
    /// The file cannot be used. The text names the file, the cause and the remedy.
    pub fn open(path: &Path) -> Result<Arc<Keyring>, String> {
        text::refuse_as_argument(&path.to_string_lossy())?;
        let entries = read(path)?.into_iter().map(Entry::derive).collect::<Result<_, _>>()?;

        Ok(Arc::new(Keyring {
            path: path.to_owned(),
            is_followed: path.is_file(),
            secrets: RwLock::new(Arc::new(Secrets { generation: 0, entries })),
            error: Mutex::default(),
            uncertified: Clients::default(),
        }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the secrets of the last successful read.
    pub fn secrets(&self) -> Arc<Secrets> {
        self.secrets.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the file again. Returns false if it is unusable, which is logged once.
    pub fn refresh(&self) -> bool {
        let mut last_error = self.error.lock().unwrap_or_else(PoisonError::into_inner);
        let error = if self.is_followed { self.follow().err() } else { None };
        if error != *last_error
            && let Some(error) = &error
        {
            log::warn!(error; "failed to load the secret file again; keeping the previous secrets");
        }

        *last_error = error;
        last_error.is_none()
    }

    fn follow(&self) -> Result<(), String> {
        let old = self.secrets();
        let found = read(&self.path)?;
        if old.trusted().map(|entry| &entry.secret).eq(&found) {
            return Ok(());
        }

        // A secret that stays keeps its entry, and with it the count of its connected clients.
        let entry = |secret: Secret| match old.entries.iter().find(|entry| entry.secret == secret) {
            Some(known) => Ok(known.clone()),
            None => Entry::derive(secret),
        };
        let entries = found.into_iter().map(entry).collect::<Result<_, _>>()?;
        let new = Secrets { generation: old.generation + 1, entries };

        log::info!(fingerprints:serde = new.fingerprints(); "loaded changed secrets");
        *self.secrets.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
        Ok(())
    }
}

fn read(path: &Path) -> Result<Vec<Secret>, String> {
    // Read one byte more than the limit, to notice a longer file.
    let mut bytes = Vec::new();
    let length =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));

    let mut remedy = REMEDY;
    let parsed = match length {
        Ok(..=FILE_BYTES_MAX) => text::parse_file(&bytes),
        Ok(_) => Err(format!("it has more than {FILE_BYTES_MAX} bytes")),
        Err(error) => {
            if error.kind() == std::io::ErrorKind::PermissionDenied {
                remedy = "let the user of this process read it";
            }
            Err(notation::os_error(&error))
        }
    };

    parsed.map_err(|cause| format!("secret file {}: {cause}; {remedy}", path.display()))
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("path", &self.path).finish_non_exhaustive()
    }
}
