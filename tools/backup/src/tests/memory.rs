//! A store in memory that fails on request.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use seeded::Rng;

use crate::store::{Cause, Error, Store};

#[derive(Clone)]
pub struct Memory(Arc<Mutex<Content>>);

pub struct Content {
    pub objects: BTreeMap<(String, String), Bytes>,
    /// The share of the requests that fail. Half of the failed puts store their object all the same.
    pub failing_percent: u64,
    /// The most bytes that it holds.
    pub capacity: Option<usize>,
    pub denies_overwrites: bool,
    /// Folders that are listed even without an object.
    pub lasting_folders: BTreeSet<String>,
    /// True if listings begin with the last name.
    pub is_reversed: bool,
    /// The listings of a chain's objects.
    pub listings: usize,
    /// The names that listings have returned.
    pub names_listed: usize,
    rng: Rng,
}

impl Content {
    pub fn bytes(&self) -> usize {
        self.objects.values().map(Bytes::len).sum()
    }
}

impl Memory {
    pub fn new(seed: u64) -> Memory {
        Memory(Arc::new(Mutex::new(Content {
            objects: BTreeMap::new(),
            failing_percent: 0,
            capacity: None,
            denies_overwrites: false,
            lasting_folders: BTreeSet::new(),
            is_reversed: false,
            listings: 0,
            names_listed: 0,
            rng: Rng::new(seed),
        })))
    }

    pub fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    fn reach(&self) -> Result<MutexGuard<'_, Content>, Error> {
        let mut content = self.content();
        let percent = content.failing_percent;
        if content.rng.percent(percent) { Err(error(Cause::Failure)) } else { Ok(content) }
    }
}

fn error(cause: Cause) -> Error {
    Error { cause, operation: "use the store".into(), detail: "simulated".into() }
}

impl Store for Memory {
    fn put(&self, folder: &str, name: &str, stored: Bytes) -> Result<(), Error> {
        let outcome = self.reach().map(drop);
        let mut content = self.content();
        if content.capacity.is_some_and(|capacity| content.bytes() + stored.len() > capacity) {
            return outcome.and(Err(error(Cause::Full)));
        }
        if content.denies_overwrites && content.objects.contains_key(&(folder.into(), name.into())) {
            return outcome.and(Err(error(Cause::Denied)));
        }
        if outcome.is_ok() || content.failing_percent < 100 && content.rng.percent(50) {
            let before = content.objects.insert((folder.into(), name.into()), stored.clone());
            assert!(before.is_none_or(|before| before == stored), "{folder}/{name} has changed");
        }
        outcome
    }

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error> {
        self.reach()?.objects.get(&(folder.into(), name.into())).cloned().ok_or(error(Cause::NoObject))
    }

    fn folders(&self) -> Result<Vec<String>, Error> {
        let content = self.reach()?;
        let mut folders = content.lasting_folders.clone();
        folders.extend(content.objects.keys().map(|(folder, _)| folder.clone()));
        Ok(folders.into_iter().rev().collect())
    }

    fn list(&self, folder: &str, after: &str, before: Option<&str>) -> Result<Vec<(String, u64)>, Error> {
        let mut content = self.reach()?;
        let later = content.objects.range((folder.to_owned(), format!("{after}\0"))..);
        let mut found: Box<dyn Iterator<Item = _>> =
            Box::new(later.take_while(|((within, _), _)| within == folder));
        if content.is_reversed {
            found = Box::new(found.collect::<Vec<_>>().into_iter().rev());
        }

        let found = found.take_while(|((_, name), _)| before.is_none_or(|end| name.as_str() < end));
        let names: Vec<_> = found.map(|((_, name), stored)| (name.clone(), stored.len() as u64)).collect();
        content.listings += 1;
        content.names_listed += names.len();
        Ok(names)
    }

    fn delete(&self, folder: &str, names: &[String]) -> Result<(), Error> {
        names.iter().try_for_each(|name| {
            self.reach().map(|mut content| drop(content.objects.remove(&(folder.into(), name.clone()))))
        })
    }
}
