//! Response headers as the state machine makes them.

use proto::etcdserverpb::ResponseHeader;

/// A header with only the revision. The API layer adds the other fields where the protocol requires them.
pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}
