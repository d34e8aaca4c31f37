//! Decides which calls get a line, and writes it. Only fields that are named here or in [`keys`] can reach the file, so no
//! value, password or token does.

use super::{
    json::Json,
    keys::{self, SUCCEEDED_FIELD, Touch, decode},
    unsettled::Pending,
};
use bytes::Bytes;
use call::{Status, code};
use jiff::Timestamp;
use proto::{
    etcdserverpb::{self as pb, alarm_request::AlarmAction, watch_request::RequestUnion},
    fields,
    method::Rpc,
};
use server::Route;
use state::auth::Refusal;
use std::{mem, net::SocketAddr, sync::Arc};

/// Limits the length of a line.
#[derive(Clone, Copy, PartialEq)]
struct Limits {
    keys_max: usize,
    text_bytes_max: usize,
}

/// A call that has succeeded lists all its keys.
const WHOLE: Limits = Limits { keys_max: usize::MAX, text_bytes_max: 4096 };
/// The limits for a call that may have been applied.
const UNCERTAIN: Limits = Limits { keys_max: 10_000, text_bytes_max: 4096 };
/// The limits for a call without an effect. Anyone can make such calls, which must not push other lines out of the files.
const BRIEF: Limits = Limits { keys_max: 8, text_bytes_max: 256 };

/// Room for this many keys is kept between lines.
const KEYS_KEPT: usize = 256;
/// The formatted addresses that are kept, by port. Formatting one costs as much as the rest of a line.
const ADDRESSES: usize = 1024;
const REFUSALS: [Refusal; 4] =
    [Refusal::Denied, Refusal::UserEmpty, Refusal::InvalidToken, Refusal::OldRevision];
const HEADER_FIELD: u32 = 1;
const REVISION_FIELD: u32 = 3;

pub struct Caller {
    pub user: Option<Arc<str>>,
    pub address: Option<SocketAddr>,
    /// False for an unknown caller while authentication is enabled.
    pub may_write: bool,
}

/// The facts about a call that only the member's state has.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// The revision that the call has made.
    pub revision: Option<i64>,
    pub is_user: &'a dyn Fn(&str) -> bool,
}

pub enum Outcome<'a> {
    /// The response, or its first part.
    Response(&'a [u8]),
    Failure(&'a Status),
    Http(u16),
}

impl Outcome<'_> {
    pub fn is_refusal(&self) -> bool {
        match self {
            Outcome::Response(_) => false,
            Outcome::Failure(status) => REFUSALS.iter().any(|refusal| refusal.status().1 == status.message),
            Outcome::Http(status) => [401, 403].contains(status),
        }
    }

    fn limits(&self, caller: &Caller) -> Limits {
        const LEAVE_OPEN: [u8; 4] =
            [code::CANCELLED, code::UNKNOWN, code::DEADLINE_EXCEEDED, code::UNAVAILABLE];
        match self {
            Outcome::Response(_) => WHOLE,
            Outcome::Failure(status) if caller.may_write && LEAVE_OPEN.contains(&status.code) => UNCERTAIN,
            _ => BRIEF,
        }
    }
}

/// True if a method neither writes nor administers. A transaction and an alarm may turn out to be reads too.
pub fn only_reads(rpc: Rpc) -> bool {
    use Rpc::{Leader, LeaseLeases, LeaseTimeToLive, MemberList, Observe, Range, RangeStream, Status};
    matches!(
        rpc,
        Range | RangeStream | LeaseTimeToLive | LeaseLeases | MemberList | Status | Leader | Observe
    ) || is_health(rpc)
}

fn is_health(rpc: Rpc) -> bool {
    matches!(rpc, Rpc::HealthCheck | Rpc::HealthList | Rpc::HealthWatch)
}

/// The lines of one turn.
pub struct Lines {
    json: Json,
    count: u64,
    /// The start of each line, with the turn's time. Empty before the first.
    start: String,
    addresses: Vec<Option<(SocketAddr, String)>>,
    /// The name of each method, which [`Rpc::name`] would search for.
    methods: Vec<&'static str>,
    /// The keys of the line that is being written.
    touched: Vec<Touch>,
    has_reads: bool,
    excluded_prefixes: Vec<String>,
}

impl Lines {
    pub fn new(settings: &config::Audit) -> Lines {
        Lines {
            json: Json::default(),
            count: 0,
            start: String::new(),
            addresses: vec![None; ADDRESSES],
            methods: Rpc::ALL.iter().map(|rpc| rpc.name()).collect(),
            touched: Vec::new(),
            has_reads: settings.has_reads,
            excluded_prefixes: settings.excluded_prefixes.clone(),
        }
    }

    pub fn end_turn(&mut self) {
        self.touched.shrink_to(KEYS_KEPT);
        if self.count > 0 {
            self.start.clear();
            logging::audit::write(mem::take(&mut self.json.bytes), mem::take(&mut self.count));
        }
    }

    /// Returns the line between its time and its result, if the call gets one.
    pub fn call(
        &mut self,
        caller: &Caller,
        rpc: Rpc,
        body: &Bytes,
        outcome: &Outcome<'_>,
        facts: Facts<'_>,
    ) -> Option<&[u8]> {
        let is_wanted = |is_read: bool| !is_read || outcome.is_refusal() || self.has_reads && !is_health(rpc);
        let is_query = rpc == Rpc::Alarm && decode::<pb::AlarmRequest>(body).action() == AlarmAction::Get;
        let response = if let Outcome::Response(response) = outcome { Some(*response) } else { None };

        // The API may have refused this request so as not to decode it. It is shown as empty.
        let is_skipped = outcome.limits(caller) == BRIEF && keys::is_long(rpc, body);
        let body = if is_skipped { &Bytes::new() } else { body };

        // The keys are collected only if the method may get a line. That also tells whether a transaction can write.
        if !is_wanted(only_reads(rpc) || is_query)
            || !is_skipped && !is_wanted(!keys::collect(rpc, body, response, &mut self.touched))
            || response.is_some() && self.is_excluded()
        {
            self.touched.clear();
            return None;
        }

        // A name that no user has may be a password in the wrong field, or `name:password`.
        let shown =
            |name: String| if response.is_some() || (facts.is_user)(&name) { name } else { String::new() };
        // A login names its user itself.
        let user = (rpc == Rpc::Authenticate).then(|| shown(decode::<pb::AuthenticateRequest>(body).name));

        let begun = self.json.bytes.len();
        self.begin(
            user.as_deref().or(caller.user.as_deref()),
            caller.address,
            self.methods[rpc as usize],
            outcome.limits(caller),
        );
        arguments(rpc, body, response, &mut self.json);
        accounts(rpc, body, shown, &mut self.json);
        let middle = begun + self.start.len()..self.json.bytes.len();

        // A message of RangeStream has no header of its own: its first field is a whole `RangeResponse`.
        if rpc != Rpc::RangeStream
            && facts.revision.is_none()
            && let Some(response) = response
            && let Some(header) = fields::bytes(response, &[HEADER_FIELD])
            && let Some(seen) = fields::number(header, REVISION_FIELD)
        {
            self.json.number("seen_revision", seen as i64);
        }

        self.finish(outcome, facts.revision);
        Some(&self.json.bytes[middle])
    }

    /// Writes the line of a proposal that was applied while no call waited for it.
    pub fn settled(&mut self, pending: &Pending, revision: Option<i64>) {
        match pending {
            Pending::Expiry { lease } => {
                self.begin(None, None, "LeaseExpire", BRIEF);
                self.json.id("lease", *lease as u64);
            }
            Pending::Call(text) => {
                self.write_time();
                self.json.bytes.extend_from_slice(text);
                self.json.flag("late", true);
            }
        }
        self.finish(&Outcome::Response(&[]), revision);
    }

    fn write_time(&mut self) {
        if self.start.is_empty() {
            self.start = format!("{{\"time\":\"{:.3}\"", Timestamp::now());
        }
        self.json.raw(&self.start);
    }

    /// Writes the line of a request for a watcher.
    pub fn watcher(&mut self, caller: &Caller, request: Bytes, response: &pb::WatchResponse) {
        let Some(RequestUnion::CreateRequest(create)) = decode::<pb::WatchRequest>(&request).request_union
        else {
            return;
        };

        self.touched.push(Touch::new("watch", create.key, create.range_end));
        let refusal = REFUSALS
            .map(Refusal::status)
            .into_iter()
            .find(|(_, text)| response.cancel_reason.ends_with(text));
        if refusal.is_none() && (!self.has_reads || self.is_excluded()) {
            self.touched.clear();
            return;
        }

        self.begin(
            caller.user.as_deref(),
            caller.address,
            Rpc::Watch.name(),
            if response.canceled { BRIEF } else { WHOLE },
        );
        let (code, message) = refusal.unwrap_or((code::UNKNOWN, &response.cancel_reason));
        let failure = Status { code, message: message.into() };
        let outcome = if response.canceled { Outcome::Failure(&failure) } else { Outcome::Response(&[]) };
        self.finish(&outcome, None);
    }

    pub fn route(&mut self, caller: &Caller, route: &Route, query: &str, outcome: &Outcome<'_>) {
        if route.method != "GET" || self.has_reads || outcome.is_refusal() {
            self.begin(
                caller.user.as_deref(),
                caller.address,
                &format!("{} {}", route.method, route.path),
                BRIEF,
            );
            self.json.text("query", query);
            self.finish(outcome, None);
        }
    }

    fn is_excluded(&self) -> bool {
        let is_within =
            |touch: &Touch| self.excluded_prefixes.iter().any(|prefix| touch.is_within(prefix.as_bytes()));
        !self.touched.is_empty() && self.touched.iter().all(is_within)
    }

    /// Writes a line up to its keys.
    fn begin(&mut self, user: Option<&str>, address: Option<SocketAddr>, method: &str, limits: Limits) {
        self.json.text_bytes_max = limits.text_bytes_max;
        self.write_time();
        self.json.text("user", user.unwrap_or_default());

        let address = address.map_or("", |address| {
            let kept = &mut self.addresses[usize::from(address.port()) % ADDRESSES];
            kept.take_if(|(other, _)| *other != address);
            let canonical = || SocketAddr::new(address.ip().to_canonical(), address.port());
            let (_, text) = kept.get_or_insert_with(|| (address, canonical().to_string()));
            text.as_str()
        });

        self.json.word("address", address).word("method", method);
        self.write_keys(limits.keys_max);
    }

    fn write_keys(&mut self, count_max: usize) {
        let count = self.touched.len();
        if count > count_max {
            // Writes go first, so that many reads cannot push them out of the line.
            self.touched.sort_by_key(|touch| !touch.is_write());
        }

        for (at, touch) in self.touched.drain(..).take(count_max).enumerate() {
            touch.write(self.json.raw(if at == 0 { ",\"keys\":[" } else { "," }));
        }
        if count > 0 {
            self.json.raw("]");
        }
        if count > count_max {
            self.json.number("more_keys", (count - count_max) as i64);
        }
    }

    fn finish(&mut self, outcome: &Outcome<'_>, revision: Option<i64>) {
        match outcome {
            Outcome::Failure(Status { code, message }) => {
                self.json.word("result", code::GO_NAMES[usize::from(*code)]).text("error", message);
            }
            Outcome::Response(_) | Outcome::Http(200..300) => _ = self.json.word("result", "OK"),
            Outcome::Http(status) => _ = self.json.word("result", &format!("HTTP {status}")),
        }

        if let Some(revision) = revision {
            self.json.number("revision", revision);
        }
        self.json.raw("}\n");
        self.count += 1;
    }
}

/// Writes what a call is about, besides keys.
fn arguments(rpc: Rpc, body: &Bytes, response: Option<&[u8]>, json: &mut Json) {
    const GRANTED_ID_FIELD: u32 = 2;
    const ADDED_MEMBER_FIELD: u32 = 2;

    match rpc {
        Rpc::Txn => match response {
            Some(response) => json.flag("succeeded", fields::number(response, SUCCEEDED_FIELD) == Some(1)),
            None => json,
        },
        Rpc::Compact => json.number("compact_revision", decode::<pb::CompactionRequest>(body).revision),
        Rpc::LeaseGrant => {
            let pb::LeaseGrantRequest { id, ttl } = decode(body);
            let granted = response.and_then(|response| fields::number(response, GRANTED_ID_FIELD));
            json.id("lease", granted.unwrap_or(id as u64)).number("ttl", ttl)
        }
        Rpc::LeaseRevoke => json.id("lease", decode::<pb::LeaseRevokeRequest>(body).id as u64),
        Rpc::LeaseTimeToLive => json.id("lease", decode::<pb::LeaseTimeToLiveRequest>(body).id as u64),
        Rpc::MemberAdd => {
            let pb::MemberAddRequest { peer_ur_ls, is_learner } = decode(body);
            if let Some(id) = response
                .and_then(|response| fields::number(fields::bytes(response, &[ADDED_MEMBER_FIELD])?, 1))
            {
                json.id("member", id);
            }
            json.text("peer_urls", peer_ur_ls.join(",")).flag("learner", is_learner)
        }
        Rpc::MemberUpdate => {
            let pb::MemberUpdateRequest { id, peer_ur_ls } = decode(body);
            json.id("member", id).text("peer_urls", peer_ur_ls.join(","))
        }
        Rpc::MemberRemove => json.id("member", decode::<pb::MemberRemoveRequest>(body).id),
        Rpc::MemberPromote => json.id("member", decode::<pb::MemberPromoteRequest>(body).id),
        Rpc::MoveLeader => json.id("member", decode::<pb::MoveLeaderRequest>(body).target_id),
        Rpc::Alarm => {
            let request: pb::AlarmRequest = decode(body);
            json.word("action", request.action().as_str_name()).word("alarm", request.alarm().as_str_name());
            json.id("member", request.member_id)
        }
        Rpc::Downgrade => {
            let request: pb::DowngradeRequest = decode(body);
            json.word("action", request.action().as_str_name()).text("version", &request.version)
        }
        _ => json,
    };
}

/// Writes the user, the role and the permission that a call of the Auth service is about.
fn accounts<'a>(
    rpc: Rpc,
    body: &Bytes,
    shown: impl Fn(String) -> String,
    json: &'a mut Json,
) -> &'a mut Json {
    const USER: &str = "target_user";
    match rpc {
        Rpc::UserAdd => json.text(USER, shown(decode::<pb::AuthUserAddRequest>(body).name)),
        Rpc::UserGet => json.text(USER, shown(decode::<pb::AuthUserGetRequest>(body).name)),
        Rpc::UserDelete => json.text(USER, shown(decode::<pb::AuthUserDeleteRequest>(body).name)),
        Rpc::UserChangePassword => {
            json.text(USER, shown(decode::<pb::AuthUserChangePasswordRequest>(body).name))
        }
        Rpc::UserGrantRole => {
            let pb::AuthUserGrantRoleRequest { user, role } = decode(body);
            json.text(USER, shown(user)).text("role", role)
        }
        Rpc::UserRevokeRole => {
            let pb::AuthUserRevokeRoleRequest { name, role } = decode(body);
            json.text(USER, shown(name)).text("role", role)
        }
        Rpc::RoleAdd => json.text("role", decode::<pb::AuthRoleAddRequest>(body).name),
        Rpc::RoleGet => json.text("role", decode::<pb::AuthRoleGetRequest>(body).role),
        Rpc::RoleDelete => json.text("role", decode::<pb::AuthRoleDeleteRequest>(body).role),
        Rpc::RoleGrantPermission => {
            let pb::AuthRoleGrantPermissionRequest { name, perm } = decode(body);
            let perm = perm.unwrap_or_default();
            json.text("role", name).word("permission", perm.perm_type().as_str_name());
            json.text("key", perm.key).text("range_end", perm.range_end)
        }
        Rpc::RoleRevokePermission => {
            let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = decode(body);
            json.text("role", role).text("key", key).text("range_end", range_end)
        }
        _ => json,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{Message as _, etcdserverpb::request_op::Request};

    #[test]
    fn a_cancelled_write_keeps_its_keys_and_a_stranger_gets_a_short_line() {
        let rotation = logging::Rotation::parse("{}").unwrap();
        let settings =
            config::Audit { path: "".into(), rotation, has_reads: false, excluded_prefixes: Vec::new() };
        let delete = Request::RequestDeleteRange(pb::DeleteRangeRequest {
            key: "victim".into(),
            ..Default::default()
        });
        let compare = vec![pb::Compare { key: vec![1; 4000].into(), ..Default::default() }; 128];
        let txn = pb::TxnRequest {
            compare,
            success: vec![pb::RequestOp { request: Some(delete) }],
            failure: Vec::new(),
        };
        for (may_write, keys, bytes_max) in [(true, 129, usize::MAX), (false, 8, 16_000)] {
            let mut lines = Lines::new(&settings);
            let caller = Caller { user: None, address: None, may_write };
            let cancelled = Status { code: code::CANCELLED, message: String::new() };
            lines.call(
                &caller,
                Rpc::Txn,
                &txn.encode_to_vec().into(),
                &Outcome::Failure(&cancelled),
                Facts { revision: None, is_user: &|_| true },
            );
            let line: serde_json::Value = serde_json::from_slice(&lines.json.bytes).unwrap();
            let listed = line["keys"].as_array().unwrap();
            assert_eq!(listed.len(), keys);
            assert!(listed.iter().any(|key| key["key"] == "victim"));
            assert!(lines.json.bytes.len() < bytes_max);
        }
    }
}
