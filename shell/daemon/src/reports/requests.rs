//! Formats requests as etcd's log does. Values appear only as sizes; passwords and tokens are omitted.

use notation::quote;
use prost::encoding::{encoded_len_varint, key_len};
use proto::{
    Message,
    etcdserverpb::{
        self as pb, Compare, RequestOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        watch_request::RequestUnion as WatchUnion,
    },
    method::Rpc,
    raftpb,
};
use state::{
    Op,
    auth::Caller,
    command::{self, Command, Put},
};
use std::fmt::{Arguments, Display, Write};

/// Formats the request in a raft entry, with the user who sent it. Returns an empty string if the entry holds no
/// decodable request.
pub fn entry(entry: &raftpb::Entry) -> String {
    let Some(Ok(request)) = entry.data.as_ref().map(command::read) else { return String::new() };
    let command::Request { id, caller: Caller { name, revision }, command } = request;

    // `own` is true for the requests that etcd logs in its own format, `<…>`. It logs the others in protobuf's text
    // format, `{…}`.
    let own = matches!(
        command,
        Command::Put(_) | Command::Txn(_) | Command::LeaseGrant(_) | Command::LeaseRevoke(_)
    );
    let (open, close) = if own { ('<', '>') } else { ('{', '}') };

    let mut out = format!("header:{open}");
    Fields::of(&mut out).number("ID", id).text("username", &name).number("auth_revision", revision);

    let kind = snake(command.op().map_or("nothing", Op::name));
    add(&mut out, format_args!("{close} {kind}:{open}"));
    match &command {
        Command::LeaseGrant(r) => add(&mut out, format_args!("ttl:{}-second id:{:016x}", r.ttl, r.id)),
        Command::LeaseRevoke(r) => add(&mut out, format_args!("id:{:016x}", r.id)),
        command => add_content(command, &mut out),
    }
    out.push(close);
    out
}

/// Formats a KV or watch request. Returns `None` for other methods, undecodable messages and very long transactions.
pub fn format_call(rpc: Rpc, body: &[u8]) -> Option<String> {
    let mut out = String::new();
    match rpc {
        Rpc::Range | Rpc::RangeStream => {
            add_range(&pb::RangeRequest::decode(body).ok()?, &mut out);
        }
        Rpc::Put => add_put((&pb::PutRequest::decode(body).ok()?).into(), &mut out),
        Rpc::DeleteRange => {
            add_delete_range(&pb::DeleteRangeRequest::decode(body).ok()?, &mut out);
        }
        Rpc::Txn if !proto::txn::is_short(&body.to_vec().into()) => return None,
        Rpc::Txn => add_txn(&TxnRequest::decode(body).ok()?, &mut out),
        Rpc::Watch => match pb::WatchRequest::decode(body).ok()?.request_union? {
            WatchUnion::CreateRequest(r) => {
                out.push_str("create_request:{");
                let fields = Fields::of(&mut out).text("key", &r.key).text("range_end", &r.range_end);
                fields.number("start_revision", r.start_revision);
                out.push('}');
            }
            WatchUnion::CancelRequest(r) => {
                add(&mut out, format_args!("cancel_request:{{watch_id:{}}}", r.watch_id));
            }
            WatchUnion::ProgressRequest(_) => out.push_str("progress_request:{}"),
        },
        _ => return None,
    }
    Some(out)
}

/// Formats the fields of a KV command. Returns an empty string for other commands.
pub fn content(command: &Command<'_>) -> String {
    let mut out = String::new();
    add_content(command, &mut out);
    out
}

pub fn range(request: &pb::RangeRequest) -> String {
    let mut out = String::new();
    add_range(request, &mut out);
    out
}

/// Returns the fields `request count` and `request size` of the `request stats` log line. The count of a transaction is
/// the number of its success operations. Both fields are -1 for commands other than put, delete and transaction.
pub fn size(command: &Command<'_>) -> (i64, i64) {
    match command {
        Command::Put(r) => (1, put_bytes(r) as i64),
        Command::DeleteRange(r) => (0, r.encoded_len() as i64),
        Command::Txn(r) => (r.success.len() as i64, r.encoded_len() as i64),
        _ => (-1, -1),
    }
}

/// The encoded size of the original `PutRequest`.
fn put_bytes(r: &Put<'_>) -> usize {
    let Put { key, value, lease, prev_kv, ignore_value, ignore_lease } = *r;
    let rest = pb::PutRequest { lease, prev_kv, ignore_value, ignore_lease, ..Default::default() };
    let field = |bytes: &[u8]| match bytes.len() {
        0 => 0,
        length => key_len(1) + encoded_len_varint(length as u64) + length,
    };
    field(key) + field(value) + rest.encoded_len()
}

// Appends to `out`, so that no text is copied between the levels of a nested transaction.

fn add_content(command: &Command<'_>, out: &mut String) {
    match command {
        Command::Put(request) => add_put(*request, out),
        Command::DeleteRange(request) => add_delete_range(request, out),
        Command::Txn(request) => add_txn(request, out),
        Command::Compaction(r) => {
            Fields::of(out).number("revision", r.revision).flag("physical", r.physical);
        }
        _ => {}
    }
}

fn add_range(r: &pb::RangeRequest, out: &mut String) {
    Fields::of(out)
        .text("key", &r.key)
        .text("range_end", &r.range_end)
        .number("limit", r.limit)
        .number("revision", r.revision)
        .word("sort_order", r.sort_order, r.sort_order().as_str_name())
        .word("sort_target", r.sort_target, r.sort_target().as_str_name())
        .flag("serializable", r.serializable)
        .flag("keys_only", r.keys_only)
        .flag("count_only", r.count_only)
        .number("min_mod_revision", r.min_mod_revision)
        .number("max_mod_revision", r.max_mod_revision)
        .number("min_create_revision", r.min_create_revision)
        .number("max_create_revision", r.max_create_revision);
}

/// Appends the fields of a put, followed by a space, as in etcd.
fn add_put(r: Put<'_>, out: &mut String) {
    Fields::of(out)
        .text("key", r.key)
        .number("value_size", r.value.len())
        .number("lease", r.lease)
        .flag("prev_kv", r.prev_kv)
        .flag("ignore_value", r.ignore_value)
        .flag("ignore_lease", r.ignore_lease);
    out.push(' ');
}

fn add_delete_range(r: &pb::DeleteRangeRequest, out: &mut String) {
    Fields::of(out).text("key", &r.key).text("range_end", &r.range_end).flag("prev_kv", r.prev_kv);
}

fn add_txn(request: &TxnRequest, out: &mut String) {
    out.push_str("compare:<");
    add_list(&request.compare, add_compare, out);
    out.push_str("> success:<");
    add_list(&request.success, add_operation, out);
    out.push_str("> failure:<");
    add_list(&request.failure, add_operation, out);
    out.push('>');
}

fn add_list<T>(items: &[T], add_one: impl Fn(&T, &mut String), out: &mut String) {
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            out.push(' ');
        }
        add_one(item, out);
    }
}

fn add_compare(compare: &Compare, out: &mut String) {
    let result = CompareResult::try_from(compare.result).unwrap_or_default().as_str_name();
    let target = CompareTarget::try_from(compare.target).unwrap_or_default().as_str_name();
    let fields = Fields::of(out)
        .word("result", compare.result, result)
        .word("target", compare.target, target)
        .text("key", &compare.key);

    let fields = match &compare.target_union {
        Some(TargetUnion::Value(value)) => fields.number("value_size", value.len()),
        Some(TargetUnion::Version(n)) => fields.number("version", *n),
        Some(TargetUnion::CreateRevision(n)) => fields.number("create_revision", *n),
        Some(TargetUnion::ModRevision(n)) => fields.number("mod_revision", *n),
        Some(TargetUnion::Lease(n)) => fields.number("lease", *n),
        None => fields,
    };
    fields.text("range_end", &compare.range_end);

    if let Some(TargetUnion::Value(_)) = compare.target_union {
        out.push(' ');
    }
}

fn add_operation(op: &RequestOp, out: &mut String) {
    let close = match &op.request {
        Some(Request::RequestPut(request)) => {
            out.push_str("request_put:<");
            add_put(request.into(), out);
            '>'
        }
        Some(Request::RequestRange(request)) => {
            out.push_str("request_range:{");
            add_range(request, out);
            '}'
        }
        Some(Request::RequestDeleteRange(request)) => {
            out.push_str("request_delete_range:{");
            add_delete_range(request, out);
            '}'
        }
        Some(Request::RequestTxn(request)) => {
            out.push_str("request_txn:<");
            add_txn(request, out);
            '>'
        }
        None => return,
    };
    out.push(close);
}

/// Converts `ClusterVersionSet` to `cluster_version_set`.
fn snake(name: &str) -> String {
    let mut out = String::new();
    for (at, letter) in name.char_indices() {
        if letter.is_uppercase() && at > 0 {
            out.push('_');
        }
        out.push(letter.to_ascii_lowercase());
    }
    out
}

fn add(out: &mut String, text: Arguments<'_>) {
    out.write_fmt(text).expect("writing to a String cannot fail");
}

/// Appends `name:value` pairs in protobuf's text format, omitting zero values.
struct Fields<'a> {
    out: &'a mut String,
    empty: bool,
}

impl Fields<'_> {
    fn of(out: &mut String) -> Fields<'_> {
        Fields { out, empty: true }
    }

    fn add(mut self, name: &str, value: impl Display) -> Self {
        let blank = if std::mem::take(&mut self.empty) { "" } else { " " };
        add(self.out, format_args!("{blank}{name}:{value}"));
        self
    }

    fn number(self, name: &str, value: impl Display + PartialEq + Default) -> Self {
        if value == Default::default() { self } else { self.add(name, value) }
    }

    fn text(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        if value.as_ref().is_empty() { self } else { self.add(name, quote(value)) }
    }

    fn flag(self, name: &str, value: bool) -> Self {
        if value { self.add(name, value) } else { self }
    }

    /// Appends an enum field as `word`, the name of its value, unless its `number` is 0.
    fn word(self, name: &str, number: i32, word: &str) -> Self {
        if number == 0 { self } else { self.add(name, word) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(build: impl FnOnce(&mut pb::InternalRaftRequest)) -> String {
        let header = pb::RequestHeader { id: 7, ..Default::default() };
        let mut request = pb::InternalRaftRequest { header: Some(header), ..Default::default() };
        build(&mut request);
        let data = Some(request.encode_to_vec().into());
        entry(&raftpb::Entry { data, ..Default::default() })
    }

    /// The expected texts come from etcd 3.7.1 with `--warning-apply-duration=1ns`, except for the IDs.
    #[test]
    fn requests_read_as_in_etcds_log() {
        let put = |key: &str, value: &str| pb::PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Default::default()
        };
        assert_eq!(size(&Command::Put((&put("a", "b")).into())), (1, 6));
        assert_eq!(text(|r| r.put = Some(put("k1", "v1"))), "header:<ID:7> put:<key:\"k1\" value_size:2 >");
        assert_eq!(
            text(|r| r.delete_range = Some(pb::DeleteRangeRequest { key: "k2".into(), ..Default::default() })),
            "header:{ID:7} delete_range:{key:\"k2\"}"
        );
        assert_eq!(
            text(|r| r.lease_grant = Some(pb::LeaseGrantRequest { ttl: 100, id: 0x3236a28508aa3b27 })),
            "header:<ID:7> lease_grant:<ttl:100-second id:3236a28508aa3b27>"
        );
        let op = |request| RequestOp { request: Some(request) };
        let txn = TxnRequest {
            compare: vec![Compare {
                target: CompareTarget::Value as i32,
                key: "k3".into(),
                target_union: Some(TargetUnion::Value("v3".into())),
                ..Default::default()
            }],
            success: vec![op(Request::RequestPut(put("k3", "x"))), op(Request::RequestPut(put("k4", "y")))],
            failure: vec![op(Request::RequestRange(pb::RangeRequest {
                key: "k3".into(),
                ..Default::default()
            }))],
        };
        assert_eq!(
            text(|r| r.txn = Some(txn)),
            "header:<ID:7> txn:<compare:<target:VALUE key:\"k3\" value_size:2 > success:<request_put:<key:\"k3\" \
             value_size:1 > request_put:<key:\"k4\" value_size:1 >> failure:<request_range:{key:\"k3\"}>>"
        );
        let user =
            pb::AuthUserAddRequest { name: "u".into(), password: "secret".into(), ..Default::default() };
        assert_eq!(text(|r| r.auth_user_add = Some(user)), "header:{ID:7} auth_user_add:{}");
    }
    /// This would take minutes if each level copied the text of the levels below it.
    #[test]
    fn a_deep_transaction_is_shown_at_once() {
        const DEPTH: usize = 4000;
        let show = || {
            let key = vec![b'k'; 16 << 20];
            let put = pb::PutRequest { key: key.into(), ..Default::default() };
            let mut op = RequestOp { request: Some(Request::RequestPut(put)) };
            for _ in 0..DEPTH {
                let txn = TxnRequest { success: vec![op], ..Default::default() };
                op = RequestOp { request: Some(Request::RequestTxn(txn)) };
            }
            content(&Command::Txn(TxnRequest { success: vec![op], ..Default::default() })).len()
        };
        let thread = std::thread::Builder::new().stack_size(state::STACK_BYTES).spawn(show);
        let shown = thread.expect("a thread").join().expect("the stack is large enough");
        assert!((16 << 20..17 << 20).contains(&shown), "{shown}");
    }
}
