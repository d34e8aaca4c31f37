//! Changes one key, but only if nobody else has changed it since it was read.

use bytes::Bytes;
use proto::keys::KeyRange;
use proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    mvccpb::KeyValue,
};

use crate::{
    cluster::Cluster,
    difference::{Line, difference},
    error::Error,
    pages::count,
    value::{Reveal, Value},
};

#[derive(Clone, Debug)]
pub struct Edit {
    pub key: Vec<u8>,
    /// The mod revision that the key must still have; 0 if it must not exist.
    pub mod_revision: i64,
    /// `None` deletes the key. A put keeps the key's lease.
    pub value: Option<Bytes>,
}

/// An edit, compared with the key as it is now.
#[derive(Clone, Debug)]
pub struct Preview {
    /// 0 if the key does not exist. If this is not the edit's, the edit would fail.
    pub mod_revision: i64,
    pub is_unchanged: bool,
    /// In hexadecimal if the texts are equal, as with an encrypted value.
    pub difference: Vec<Line>,
    pub has_hidden_values: bool,
    pub cluster_id: u64,
    /// True if the old or the new value is Kubernetes'.
    pub is_kubernetes: bool,
    pub has_lease: bool,
    /// The parser's error, if the old value is an object or a list in JSON, and the new one is no JSON.
    pub json_error: Option<String>,
}

impl Edit {
    /// # Errors
    /// The key cannot be read.
    pub async fn preview(&self, cluster: &Cluster, reveal: Reveal) -> Result<Preview, Error> {
        let cluster_id = self.cluster_id(cluster).await?;
        let (present, _) = cluster.get(&self.key, 0).await?;
        let next = self.value.clone().map(|value| KeyValue {
            key: self.key.clone().into(),
            value,
            ..KeyValue::default()
        });

        let values = [&present, &next].map(|row| row.as_ref().map(|row| Value::stored(row, reveal)));
        let has_hidden_values = values.iter().flatten().any(Value::is_hidden);
        let mut lines = difference(values[0].as_ref(), values[1].as_ref());
        if lines.is_empty() && !has_hidden_values {
            let [old, new] = [&present, &next].map(|row| row.as_ref().map(in_hexadecimal));
            lines = difference(old.as_ref(), new.as_ref());
        }

        // A final newline adds no line, so the difference would not show it.
        match [&present, &next].map(|row| row.as_ref().is_some_and(|row| row.value.ends_with(b"\n"))) {
            _ if has_hidden_values || next.is_none() => {}
            [false, true] => lines.extend([Line::Gap, Line::Added("(a final newline)".into())]),
            [true, false] => lines.extend([Line::Gap, Line::Removed("(a final newline)".into())]),
            _ => {}
        }

        let parse = |row: &KeyValue| serde_json::from_slice::<serde::de::IgnoredAny>(&row.value);
        let was_json = present.as_ref().is_some_and(|row| {
            matches!(row.value.trim_ascii_start(), [b'{' | b'[', ..]) && parse(row).is_ok()
        });
        let json_error = match &next {
            Some(row) if was_json => parse(row).err().map(|error| error.to_string()),
            _ => None,
        };

        Ok(Preview {
            cluster_id,
            is_kubernetes: values
                .iter()
                .flatten()
                .any(|it| !matches!(it, Value::Text { .. } | Value::Binary { .. })),
            has_lease: present.as_ref().is_some_and(|row| row.lease != 0),
            json_error,
            mod_revision: present.as_ref().map_or(0, |row| row.mod_revision),
            is_unchanged: present.map(|row| row.value) == self.value,
            difference: lines,
            has_hidden_values,
        })
    }

    /// The ID of the cluster that answers now.
    ///
    /// # Errors
    /// The key cannot be read.
    pub async fn cluster_id(&self, cluster: &Cluster) -> Result<u64, Error> {
        Ok(count(cluster, &KeyRange::one(self.key.to_vec()), 0).await?.cluster_id)
    }

    /// Returns the revision of the write, or `None` if the key has changed meanwhile.
    ///
    /// # Errors
    /// The call fails. After a timeout or a lost connection, the edit may have taken effect.
    pub async fn apply(&self, cluster: &Cluster) -> Result<Option<i64>, Error> {
        let key = Bytes::from(self.key.clone());
        let request = match self.value.clone() {
            Some(value) => {
                // A member refuses `ignore_lease` for a key that does not exist.
                let ignore_lease = self.mod_revision != 0;
                Request::RequestPut(PutRequest { key, value, ignore_lease, ..PutRequest::default() })
            }
            None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
        };

        let compare = vec![guard(&self.key, self.mod_revision)];
        let success = vec![RequestOp { request: Some(request) }];
        let response = cluster.txn(TxnRequest { compare, success, failure: Vec::new() }).await?;
        Ok(response.succeeded.then(|| response.header.unwrap_or_default().revision))
    }
}

fn in_hexadecimal(row: &KeyValue) -> Value {
    let line = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x} ")).collect::<String>() + "\n";
    Value::Text { text: row.value.chunks(16).map(line).collect() }
}

/// Holds if `key` has this mod revision, or does not exist if that is 0.
pub(crate) fn guard(key: &[u8], mod_revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.to_vec().into(),
        target_union: Some(TargetUnion::ModRevision(mod_revision)),
        ..Compare::default()
    }
}
