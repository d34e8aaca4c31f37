//! Whether the database can store the user or role that a request creates or grows.
//!
//! A row that the database refuses would stop every member, at every start. No other row needs this check: its key has
//! a fixed length, and its value comes from one or two requests.

use super::{Auth, Request};
use proto::Message;

/// Size up to which a record may grow by new requests. Every grant writes the whole record again.
const PROPOSED_RECORD_BYTES_MAX: usize = 64 << 20;

/// Size beyond which a committed entry is refused: a leaf holds up to four large rows, and has less than 4 GiB.
const STORED_RECORD_BYTES_MAX: usize = (1 << 30) - (1 << 20);

impl Auth {
    /// False for a request that must not enter the log. Requests in flight are not counted.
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
        new_name.len() <= backend::KEY_MAX && record_bytes <= record_bytes_max
    }
}
