//! Compares the past with the cluster at one revision, and yields the keys that differ.

use std::{
    cmp::Ordering,
    collections::{HashMap, HashSet},
    ops::ControlFlow,
};

use kube::{Identity, Kind};
use proto::mvccpb::KeyValue;
use serde::Serialize;

use super::{
    request::{Past, Undo},
    rows::Rows,
};
use crate::{cluster::Cluster, error::Error, writes::keys_written_after};

/// The most leases whose state is remembered, which takes about 2 MB.
const LEASES_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// The key has been deleted.
    Restore,
    /// The key has another value or another lease.
    ChangeBack,
    /// The key is new, and [`Undo::deletes_new`] is set.
    Delete,
    /// The key is new, and stays.
    Keep,
    /// The key cannot be restored or changed back, because the lease that it had has ended.
    LeaseEnded,
    /// The key had or has a lease, and stays as it is without [`Undo::touches_leased`].
    Leased,
    /// Kubernetes was deleting the object then, and would delete it again.
    Terminating,
    /// See [`Undo::keeps_later`].
    WrittenLater,
}

impl Action {
    #[must_use]
    pub fn writes(self) -> bool {
        self <= Action::Delete
    }
}

/// A key that differs. At least one of its two states exists.
pub struct Mismatch {
    pub action: Action,
    pub past: Option<KeyValue>,
    pub present: Option<KeyValue>,
    /// Set if [`Mismatch::row`] is an object of Kubernetes.
    pub object: Option<Identity>,
}

impl Mismatch {
    pub fn row(&self) -> &KeyValue {
        self.past.as_ref().or(self.present.as_ref()).expect("one state exists")
    }
}

pub struct Comparison<'a> {
    cluster: &'a Cluster,
    undo: Undo<'a>,
    past: Rows<'a>,
    present: Rows<'a>,
    next_past: Option<KeyValue>,
    next_present: Option<KeyValue>,
    /// The keys that [`Undo::keeps_later`] protects.
    written_later: HashSet<Vec<u8>>,
    /// True once a key is the prefix itself, or lies in the folder of that name.
    pub has_own_key: bool,
    /// Whether each lease exists.
    leases: HashMap<i64, bool>,
    /// The number of keys that were compared.
    pub compared: u64,
    /// The number of selected keys that do not differ.
    pub unchanged: u64,
    /// True once a key shows that the cluster never was in the past state.
    pub has_diverged: bool,
}

impl<'a> Comparison<'a> {
    pub async fn begin(cluster: &'a Cluster, undo: Undo<'a>, revision: i64) -> Result<Comparison<'a>, Error> {
        let mut past = Rows::new(cluster, undo.span(), undo.past);
        let mut present = Rows::new(cluster, undo.span(), Past::Revision(revision));
        let next_past = past.next().await?;
        let next_present = present.next().await?;

        let written_later = if undo.keeps_later {
            keys_written_after(cluster, &undo.span(), revision).await?
        } else {
            HashSet::new()
        };

        Ok(Comparison {
            written_later,
            has_own_key: false,
            cluster,
            undo,
            past,
            present,
            next_past,
            next_present,
            leases: HashMap::new(),
            compared: 0,
            unchanged: 0,
            has_diverged: false,
        })
    }

    /// Compares one key, and returns it if it differs. Breaks after the last key.
    pub async fn step(&mut self) -> Result<ControlFlow<(), Option<Mismatch>>, Error> {
        let order = match (&self.next_past, &self.next_present) {
            (None, None) => return Ok(ControlFlow::Break(())),
            (Some(past), Some(present)) => past.key.cmp(&present.key),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
        };

        let mut past = None;
        let mut present = None;
        if order.is_le() {
            past = std::mem::replace(&mut self.next_past, self.past.next().await?);
        }
        if order.is_ge() {
            present = std::mem::replace(&mut self.next_present, self.present.next().await?);
        }
        self.compared += 1;

        // In one history, a key that was last written before the past revision is the same in both states.
        let is_old = present.as_ref().is_some_and(|row| row.mod_revision <= self.undo.past.revision());
        // Likewise, a key that was created before it existed then.
        let created = |row: &Option<KeyValue>| row.as_ref().map(|row| row.create_revision);
        let existed = created(&present).is_some_and(|revision| revision <= self.undo.past.revision());
        self.has_diverged |= is_old && past != present || existed && created(&past) != created(&present);

        let row = past.as_ref().or(present.as_ref()).expect("one state exists");
        self.has_own_key |= row.key.get(self.undo.prefix.len()).is_none_or(|next| *next == b'/');
        if messages::is_rule(&row.key)
            || self.undo.namespace.is_some_and(|name| !kube::is_in_namespace(&row.key, &row.value, name))
        {
            return Ok(ControlFlow::Continue(None));
        }

        let Some(action) = self.action(past.as_ref(), present.as_ref()).await? else {
            self.unchanged += 1;
            return Ok(ControlFlow::Continue(None));
        };
        let object = if action.writes() { Identity::of(&row.value) } else { None };
        let mut mismatch = Mismatch { action, past, present, object };
        if action.writes() {
            mismatch.action = self.objection(&mismatch).unwrap_or(action);
        }
        Ok(ControlFlow::Continue(Some(mismatch)))
    }

    /// Returns the reason to leave out a write that would do harm.
    fn objection(&self, mismatch: &Mismatch) -> Option<Action> {
        let Mismatch { past, present, object, .. } = mismatch;
        let is_leased = past.iter().chain(present).any(|row| row.lease != 0)
            || object.as_ref().is_some_and(|it| it.kind == Kind::Lease);
        // An object that moves to another cluster must arrive there, or its finalizer never runs. It replaces no object,
        // which Kubernetes would then delete.
        let is_moved =
            present.is_none() && matches!(self.undo.past, Past::Backup { is_other_cluster: true, .. });

        if self.written_later.contains(&mismatch.row().key[..]) {
            Some(Action::WrittenLater)
        } else if past.is_some() && !is_moved && object.as_ref().is_some_and(|it| it.is_terminating) {
            Some(Action::Terminating)
        } else {
            (is_leased && !self.undo.touches_leased).then_some(Action::Leased)
        }
    }

    async fn action(
        &mut self,
        past: Option<&KeyValue>,
        present: Option<&KeyValue>,
    ) -> Result<Option<Action>, Error> {
        let Some(past) = past else {
            return Ok(Some(if self.undo.deletes_new { Action::Delete } else { Action::Keep }));
        };
        if is_equivalent(Some(past), present) {
            return Ok(None);
        }

        if self.has_lease(past.lease).await? {
            return Ok(Some(if present.is_some() { Action::ChangeBack } else { Action::Restore }));
        }
        // Nothing is lost if the key's owner has written the same value with a new lease.
        Ok(present.is_none_or(|row| row.value != past.value).then_some(Action::LeaseEnded))
    }

    async fn has_lease(&mut self, id: i64) -> Result<bool, Error> {
        // The ID 0 stands for no lease, which cannot end.
        if id == 0 {
            return Ok(true);
        }
        if let Some(exists) = self.leases.get(&id) {
            return Ok(*exists);
        }

        if self.leases.len() == LEASES_MAX {
            self.leases.clear();
        }
        let exists = self.cluster.lease(id).await?.is_some();
        self.leases.insert(id, exists);
        Ok(exists)
    }
}

/// True if two states of a key differ at most in their revisions and versions.
pub fn is_equivalent(a: Option<&KeyValue>, b: Option<&KeyValue>) -> bool {
    a.map(|row| (&row.value, row.lease)) == b.map(|row| (&row.value, row.lease))
}
