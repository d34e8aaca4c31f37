//! Checks that the database can store the user or role that a request creates or enlarges.
//!
//! A row that is too large for the database would stop every member, and would do so again at every restart. Only users
//! and roles need this check. All other rows have keys of bounded length, and values that come from at most two
//! requests.

use super::{Auth, Request};
use proto::Message;

/// Maximum bytes to which a new proposal may grow the record of a user or role. Large records are costly, because every
/// grant rewrites the whole record.
const PROPOSED_RECORD_BYTES_MAX: usize = 64 << 20;

/// Maximum bytes to which a committed entry may grow a record; beyond that, the entry is rejected. A B+tree leaf of the
/// database holds up to four large rows and must stay below 4 GiB.
const STORED_RECORD_BYTES_MAX: usize = (1 << 30) - (1 << 20);

impl Auth {
    /// False if the request would make a name or record too large, and so must not enter the log. Growth from proposals
    /// that are not applied yet is not counted.
    pub fn may_propose(&self, request: &Request) -> bool {
        self.fits(request, PROPOSED_RECORD_BYTES_MAX)
    }

    pub(super) fn can_store(&self, request: &Request) -> bool {
        self.fits(request, STORED_RECORD_BYTES_MAX)
    }

    fn fits(&self, request: &Request, record_bytes_max: usize) -> bool {
        let user = |name: &str| self.users.get(name).map_or(0, |account| account.row.encoded_len());
        let role = |name: &str| self.roles.get(name).map_or(0, Message::encoded_len);
        let (new_name, record_bytes) = match request {
            Request::UserAdd(add) => (add.name.as_str(), add.encoded_len()),
            Request::RoleAdd(add) => (add.name.as_str(), add.encoded_len()),
            Request::UserChangePassword(change) => ("", user(&change.name) + change.encoded_len()),
            Request::UserGrantRole(grant) => ("", user(&grant.user) + grant.encoded_len()),
            Request::RoleGrantPermission(grant) => ("", role(&grant.name) + grant.encoded_len()),
            _ => return true,
        };

        // A user's or role's name becomes a database key, so it must not exceed the maximum key length.
        new_name.len() <= backend::KEY_MAX && record_bytes <= record_bytes_max
    }
}
