//! Faults that the model must find. All but one are planted in the writers' view of the store, so the product has no switch for them.

use std::{collections::BTreeSet, sync::Mutex};

use bytes::Bytes;

use crate::{
    format::name::{ChainName, Digest, Kind, Note, Object},
    store::{Error, Store},
    tests::memory::Memory,
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// A restore takes the newest chain without asking.
    NewestWins,
    /// Retention counts all chains together.
    OneHistory,
    /// A writer believes that a base which it has once seen is still there.
    BlindToLosses,
    NoRetentionWhenFull,
}

pub struct Faulty {
    store: Memory,
    fault: Fault,
    bases_seen: Mutex<BTreeSet<(String, String)>>,
}

impl Faulty {
    pub fn new(store: Memory, fault: Fault) -> Faulty {
        Faulty { store, fault, bases_seen: Mutex::default() }
    }
}

impl Store for Faulty {
    fn put(&self, folder: &str, name: &str, content: Bytes) -> Result<(), Error> {
        self.store.put(folder, name, content)
    }

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error> {
        self.store.get(folder, name)
    }

    fn folders(&self) -> Result<Vec<String>, Error> {
        self.store.folders()
    }

    fn list(&self, folder: &str, after: &str, before: Option<&str>) -> Result<Vec<(String, u64)>, Error> {
        let mut names = self.store.list(folder, after, before)?;
        match self.fault {
            Fault::OneHistory => {
                let chain = ChainName::parse(folder).unwrap();
                let kind = Kind::Note(Note::Follows(0));
                names.push((Object { chain, kind, digest: Digest(1), stored_bytes: 0 }.name(), 0));
            }
            Fault::BlindToLosses => {
                let mut seen = self.bases_seen.lock().unwrap();
                let bases = names.iter().filter(|(name, _)| name.starts_with("base-"));
                seen.extend(bases.map(|(name, _)| (folder.to_owned(), name.clone())));
                names.extend(
                    seen.iter().filter(|(within, _)| within == folder).map(|(_, name)| (name.clone(), 0)),
                );
            }
            _ => {}
        }
        Ok(names)
    }

    fn delete(&self, folder: &str, names: &[String]) -> Result<(), Error> {
        let is_skipped = self.fault == Fault::NoRetentionWhenFull && self.store.content().capacity.is_some();
        if is_skipped { Ok(()) } else { self.store.delete(folder, names) }
    }
}
