//! A store with its keys: writes objects, and reads them only after checking their digest.

use std::{collections::VecDeque, ops::ControlFlow, panic::resume_unwind, sync::mpsc, thread};

use bytes::Bytes;
use startup::memory::Sizes;

use crate::{
    error::Error,
    format::{
        keys::{Keys, Unopened},
        name::{ChainName, Digest, Kind, Note, Object},
        payload::Payload,
    },
    store::{Cause, Store},
};

/// Objects that are fetched at a time, if they are small. An idle cluster writes 17,000 of them a day.
const FETCHES_MAX: usize = 8;

pub struct Archive {
    pub store: Box<dyn Store>,
    pub keys: Keys,
}

/// An object that is ready to be stored. A repeated put must send the same bytes, and encryption is random.
pub struct Sealed {
    pub object: Object,
    stored: Bytes,
}

impl Archive {
    /// Each `variant` gives the object another name. A note has no payload, and needs no key.
    pub fn seal(
        &self,
        chain: ChainName,
        kind: Kind,
        payload: Vec<u8>,
        variant: u32,
    ) -> Result<Sealed, Error> {
        let stored = match kind {
            Kind::Note(_) => format!("{variant}\n").into(),
            _ => self.keys.encode(payload, chain.key.is_some(), variant).map_err(Error::Encode)?,
        };

        let digest = Digest::of(chain, kind, &stored);
        Ok(Sealed {
            object: Object { chain, kind, digest, stored_bytes: stored.len() as u64 },
            stored: stored.into(),
        })
    }

    pub fn put(&self, sealed: &Sealed) -> Result<(), Error> {
        Ok(self.store.put(&sealed.object.chain.to_string(), &sealed.object.name(), sealed.stored.clone())?)
    }

    pub fn note(&self, chain: ChainName, note: Note) -> Result<Object, Error> {
        let sealed = self.seal(chain, Kind::Note(note), Vec::new(), 0)?;
        self.put(&sealed).map(|()| sealed.object)
    }

    /// Deletes objects of one chain.
    pub fn delete<'a>(
        &self,
        chain: ChainName,
        objects: impl Iterator<Item = &'a Object>,
    ) -> Result<(), Error> {
        let names: Vec<String> = objects.map(Object::name).collect();
        Ok(self.store.delete(&chain.to_string(), &names)?)
    }

    /// Returns the names of the chains, oldest first. A deleted chain may be among them; see [`Store::folders`].
    pub fn chains(&self) -> Result<Vec<ChainName>, Error> {
        let mut chains: Vec<_> =
            self.store.folders()?.iter().filter_map(|name| ChainName::parse(name)).collect();
        chains.sort();
        Ok(chains)
    }

    /// Returns a chain that a newer program has written, if there is one.
    pub fn later_format(&self) -> Result<Option<String>, Error> {
        let mut folders = self.store.folders()?;
        folders.retain(|name| ChainName::is_of_later_format(name));
        folders.sort();

        for folder in folders {
            if !self.store.list(&folder, "", None)?.is_empty() {
                return Ok(Some(folder));
            }
        }
        Ok(None)
    }

    /// Returns the newest chain that has an object.
    pub fn newest_chain(&self) -> Result<Option<ChainName>, Error> {
        for chain in self.chains()?.into_iter().rev() {
            if !self.objects(chain, "", None)?.is_empty() {
                return Ok(Some(chain));
            }
        }
        Ok(None)
    }

    /// Like [`Store::list`], for the objects of a chain. Other files are ignored.
    pub fn objects(&self, chain: ChainName, after: &str, before: Option<&str>) -> Result<Vec<Object>, Error> {
        let names = self.store.list(&chain.to_string(), after, before)?;
        Ok(names.into_iter().filter_map(|(name, bytes)| Object::parse(chain, &name, bytes)).collect())
    }

    /// Refuses a chain that the keys do not protect. Such a chain is not hidden from the choice, because a restore would then
    /// take older data in silence.
    pub fn check_trust(&self, chain: ChainName) -> Result<(), Error> {
        match chain.key {
            None if self.keys.demands_encryption() => Err(Error::Unencrypted(chain.to_string())),
            _ => Ok(()),
        }
    }

    pub fn read(&self, object: &Object) -> Result<Bytes, Error> {
        self.decode(object, self.fetch(object)?)
    }

    fn fetch(&self, object: &Object) -> Result<Bytes, Error> {
        let stored = match self.store.get(&object.chain.to_string(), &object.name()) {
            Err(error) if error.cause == Cause::NoObject => {
                return Err(Error::Missing(format!("{object} is missing")));
            }
            stored => stored?,
        };

        if Digest::of(object.chain, object.kind, &stored) != object.digest {
            return Err(damaged(
                object,
                "it does not match the digest in its name, so it was truncated, changed or renamed",
            ));
        }

        Ok(stored)
    }

    fn decode(&self, object: &Object, stored: Bytes) -> Result<Bytes, Error> {
        self.keys.decode(stored, object.chain.key.is_some()).map(Bytes::from).map_err(|unopened| {
            match unopened {
                Unopened::NoKey => Error::NoKey { object: object.to_string() },
                Unopened::WrongKey => Error::WrongKey { object: object.to_string() },
                Unopened::Malformed(reason) => damaged(object, reason),
            }
        })
    }

    pub fn read_log(&self, object: &Object) -> Result<Payload, Error> {
        Payload::decode(self.read(object)?).map_err(|reason| damaged(object, reason))
    }

    /// Passes the content of each object to `consume`, in order, until it breaks. Meanwhile, another thread decodes the next.
    pub fn read_each(
        &self,
        objects: &[Object],
        mut consume: impl FnMut(&Object, Bytes) -> Result<ControlFlow<()>, Error>,
    ) -> Result<(), Error> {
        thread::scope(|scope| {
            let (sender, contents) = mpsc::sync_channel(0);
            scope.spawn(move || self.read_ahead(objects, |content| sender.send(content).is_ok()));

            for object in objects {
                if consume(object, contents.recv().expect("each object is sent")?)?.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Passes on the objects' contents for as long as `send` returns true. The objects that are fetched ahead take at most
    /// the bytes of a member's batch. Only one is decoded at a time, because its name does not tell how large it then is.
    fn read_ahead(&self, objects: &[Object], send: impl Fn(Result<Bytes, Error>) -> bool) {
        let bytes_max = Sizes::of_host().batch as u64;
        thread::scope(|scope| {
            let mut fetches = VecDeque::new();
            for (at, object) in objects.iter().enumerate() {
                while let Some(ahead) = objects.get(at..=at + fetches.len())
                    && (fetches.is_empty() || ahead.len() <= FETCHES_MAX && stored_bytes(ahead) <= bytes_max)
                {
                    fetches.push_back(scope.spawn(|| self.fetch(&ahead[ahead.len() - 1])));
                }

                let fetch = fetches.pop_front().expect("the next object is always fetched");
                let stored = fetch.join().unwrap_or_else(|panic| resume_unwind(panic));
                if !send(stored.and_then(|stored| self.decode(object, stored))) {
                    break;
                }
            }
        });
    }
}

pub fn stored_bytes(objects: &[Object]) -> u64 {
    objects.iter().map(|object| object.stored_bytes).sum()
}

pub fn damaged(object: &Object, reason: impl Into<String>) -> Error {
    Error::Damaged { object: object.to_string(), reason: reason.into() }
}
