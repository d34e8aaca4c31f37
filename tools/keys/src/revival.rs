//! Finds the undo that brings a deleted key back for good.
//!
//! Kubernetes first marks an object with a `deletionTimestamp`, and deletes it later. A version with that mark would be
//! deleted again, and so would all that a namespace or a definition contains.

use kube::{Identity, Kind};
use proto::mvccpb::{Event, event::EventType};

#[derive(Clone, Debug)]
pub struct Revival {
    /// The last revision before the deletion began.
    pub revision: i64,
    pub has_lease: bool,
    pub contents: Option<Contents>,
}

/// The keys that were deleted together with an object.
#[derive(Clone, Debug)]
pub enum Contents {
    /// This selection includes the namespace itself.
    Namespace {
        prefix: Vec<u8>,
        name: String,
    },
    Objects {
        prefix: Vec<u8>,
    },
}

/// Follows the events of one key.
#[derive(Default)]
pub(crate) struct Life {
    /// Set while the key exists, and is not being deleted. Its revision is not known yet.
    living: Option<Revival>,
    /// Set while it does not, if the history has an earlier version.
    pub ended: Option<Revival>,
}

impl Life {
    pub fn add(&mut self, event: &Event) {
        let Some(row) = &event.kv else { return };
        let object = Identity::of(&row.value).unwrap_or_default();
        if event.r#type() == EventType::Delete || object.is_terminating {
            if let Some(living) = self.living.take() {
                self.ended = Some(Revival { revision: row.mod_revision - 1, ..living });
            }
            return;
        }

        // The API server's prefix is `levels` above the key, as in `/registry/namespaces/NAME`.
        let root = |levels: usize| {
            Some([row.key.rsplitn(levels + 1, |byte| *byte == b'/').nth(levels)?, b"/"].concat())
        };
        let has_lease = row.lease != 0 || object.kind == Kind::Lease;
        let contents = match object.kind {
            Kind::Namespace { name } => root(2).map(|prefix| Contents::Namespace { prefix, name }),
            Kind::Definition { folder } => {
                root(3).map(|root| Contents::Objects { prefix: [root, folder.into()].concat() })
            }
            _ => None,
        };

        self.living = Some(Revival { revision: 0, has_lease, contents });
        self.ended = None;
    }
}
