//! The keys and values of a span in key order, from the cluster or from a backup.

use std::collections::VecDeque;

use mvcc::{Collect, KeyRange, KeyValueRef, Revision, Scan};
use proto::mvccpb::KeyValue;
use state::State;

use super::request::Past;
use crate::{
    cluster::Cluster,
    error::Error,
    pages::{PAGE_KEYS_MAX, Pages},
};

pub enum Rows<'a> {
    Cluster { pages: Pages<'a>, page: VecDeque<KeyValue> },
    Backup { state: &'a State, scan: Scan, page: VecDeque<Revision> },
}

impl<'a> Rows<'a> {
    pub fn new(cluster: &'a Cluster, span: KeyRange, past: Past<'a>) -> Rows<'a> {
        match past {
            Past::Revision(revision) => {
                Rows::Cluster { pages: Pages::with_values(cluster, span, revision), page: VecDeque::new() }
            }
            Past::Backup { state, revision, .. } => {
                let range = span.clone();
                let scan = Scan::new(range, revision, Collect::Rows(usize::MAX));
                Rows::Backup { state, scan, page: VecDeque::new() }
            }
        }
    }

    pub async fn next(&mut self) -> Result<Option<KeyValue>, Error> {
        match self {
            Rows::Cluster { pages, page } => {
                if page.is_empty() {
                    *page = pages.next(PAGE_KEYS_MAX).await?.into();
                }
                Ok(page.pop_front())
            }
            Rows::Backup { state, scan, page } => {
                while page.is_empty() && !scan.done {
                    state.mvcc().step_scan(scan, PAGE_KEYS_MAX);
                    page.extend(scan.hits.rows.drain(..));
                }
                Ok(page.pop_front().map(|revision| read(state, revision)).transpose()?)
            }
        }
    }
}

/// Reads one key.
pub async fn get(cluster: &Cluster, key: &[u8], past: Past<'_>) -> Result<Option<KeyValue>, Error> {
    Ok(match past {
        Past::Revision(revision) => cluster.get(key, revision).await?.0,
        Past::Backup { state, revision, .. } => {
            state.mvcc().row(key, revision).map(|row| read(state, row)).transpose()?
        }
    })
}

fn read(state: &State, revision: Revision) -> Result<KeyValue, mvcc::Error> {
    let row = state.mvcc().value(state.buffer(), revision)?;
    let KeyValueRef { key, create_revision, mod_revision, version, value, lease } =
        KeyValueRef::decode(&row)?;
    Ok(KeyValue {
        key: key.to_vec().into(),
        create_revision,
        mod_revision,
        version,
        value: value.to_vec().into(),
        lease,
    })
}
