//! Reads the roles from each voter. Each request adds an entry to raft's log.

use client::{CallOptions, Error};
use futures_util::future::{join_all, try_join_all};

use super::probe::Probe;
use crate::survey::{Role, shared_key};

/// The number of roles that are read at a time, so that their log entries share a sync.
const ROLES_AT_ONCE: usize = 16;

/// Adds the roles in which two permissions start at one key. An error leaves the earlier ones in `roles`.
pub async fn gather(voters: &[&Probe], call: CallOptions, roles: &mut Vec<Role>) -> Result<(), Error> {
    let first = voters.first().ok_or_else(|| Error::Plain("no member answers".into()))?;
    let read = async |name: &String| try_join_all(voters.iter().map(|it| it.permissions(name, call))).await;
    for names in first.roles(call).await?.chunks(ROLES_AT_ONCE) {
        for (name, copies) in names.iter().zip(join_all(names.iter().map(read)).await) {
            let copies = copies?;
            if copies.iter().any(|copy| shared_key(copy).is_some()) {
                roles.push(Role { name: name.clone(), copies });
            }
        }
    }
    Ok(())
}
