//! Encodes the membership rows, with JSON that matches Go's byte for byte. The member attributes that Go etcd lacks appear
//! only when they are set.

use super::{Attributes, Downgrade, Member, json};
use crate::{Error, JsonError, Unreadable, rows};
use backend::Bucket;
use bytes::Bytes;
use proto::raftpb::ConfState;
use std::fmt::Write;
use units::MemberId;

/// An ID as etcd prints it: lower-case hex without leading zeros. Also the row's key.
pub(super) fn id(id: MemberId) -> Bytes {
    format!("{id:x}").into()
}

pub(super) fn parse_id(bucket: Bucket, key: &[u8]) -> Result<MemberId, Error> {
    let text = rows::text(bucket, key)?;
    u64::from_str_radix(text, 16)
        .map(MemberId)
        .map_err(|_| Error::row(bucket, Unreadable::MemberId(text.to_owned())))
}

impl Member {
    /// Encodes the member as `{"id":…,"peerURLs":[…],"isLearner":true,"name":"…","clientURLs":[…]}`. The last three
    /// fields appear only if set.
    pub(super) fn to_json(&self) -> Bytes {
        self.to_json_with("").into()
    }

    /// Like [`Member::to_json`], but inserts `more` before the closing brace.
    pub(super) fn to_json_with(&self, more: &str) -> String {
        let mut out = String::new();
        write!(out, "{{\"id\":{},\"peerURLs\":", self.id).expect("writing to a string cannot fail");
        json::push_strs(&mut out, &self.peer_urls);
        if self.is_learner {
            out.push_str(",\"isLearner\":true");
        }
        self.attributes.push_fields(&mut out);

        out.push_str(more);
        out.push('}');
        out
    }

    pub(super) fn from_json(bytes: &[u8]) -> Result<Member, JsonError> {
        let object = json::Object::parse(bytes)?;
        Ok(Member {
            id: MemberId(object.u64("id")?),
            peer_urls: object.strings("peerURLs")?,
            is_learner: object.bool("isLearner")?,
            attributes: Attributes::from_object(&object)?,
        })
    }
}

impl Attributes {
    /// Parses `{"name":"…","clientURLs":[…]}`, the form in which members up to etcd 3.5 publish attributes and v2
    /// stores hold them.
    pub fn from_json(bytes: &[u8]) -> Result<Attributes, JsonError> {
        Attributes::from_object(&json::Object::parse(bytes)?)
    }

    fn from_object(object: &json::Object) -> Result<Attributes, JsonError> {
        Ok(Attributes {
            name: object.string("name")?,
            client_urls: object.strings("clientURLs")?,
            is_auto: object.bool("quorateAuto")?,
            stop_reservation: object.u64("quorateStopReservation")?,
        })
    }

    /// The inverse of [`Attributes::from_json`]; also the value of a v2 publish request.
    pub fn to_json(&self) -> String {
        let mut fields = String::new();
        self.push_fields(&mut fields);
        format!("{{{}}}", fields.trim_start_matches(','))
    }

    /// Appends the fields that are set, each after a comma.
    fn push_fields(&self, out: &mut String) {
        if !self.name.is_empty() {
            out.push_str(",\"name\":");
            json::push_str(out, &self.name);
        }
        if !self.client_urls.is_empty() {
            out.push_str(",\"clientURLs\":");
            json::push_strs(out, &self.client_urls);
        }

        if self.is_auto {
            out.push_str(",\"quorateAuto\":true");
        }
        if self.stop_reservation != 0 {
            out.push_str(&format!(",\"quorateStopReservation\":{}", self.stop_reservation));
        }
    }
}

impl Downgrade {
    pub(super) fn to_json(&self) -> Bytes {
        let mut out = String::from("{\"target-version\":");
        json::push_str(&mut out, &self.target);
        write!(out, ",\"enabled\":{}}}", self.enabled).expect("writing to a string cannot fail");
        out.into()
    }

    pub(super) fn from_json(bytes: &[u8]) -> Result<Downgrade, JsonError> {
        let object = json::Object::parse(bytes)?;
        Ok(Downgrade { enabled: object.bool("enabled")?, target: object.string("target-version")? })
    }
}

/// Encodes raft's configuration for the `meta` bucket as `{"voters":[…],"learners":[…],"auto_leave":false}`. Empty
/// lists are left out.
pub(super) fn conf_state(conf: &ConfState) -> Bytes {
    let mut out = String::from("{");
    for (name, ids) in [
        ("voters", &conf.voters),
        ("learners", &conf.learners),
        ("voters_outgoing", &conf.voters_outgoing),
        ("learners_next", &conf.learners_next),
    ] {
        if !ids.is_empty() {
            let list: Vec<String> = ids.iter().map(u64::to_string).collect();
            write!(out, "\"{name}\":[{}],", list.join(",")).expect("writing to a string cannot fail");
        }
    }

    write!(out, "\"auto_leave\":{}}}", conf.auto_leave()).expect("writing to a string cannot fail");
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_round_trip() {
        let text = r#"{"id":10276657743932975437,"peerURLs":["http://localhost:2380"],"name":"default","clientURLs":["http://localhost:2379"]}"#;
        let member = Member::from_json(text.as_bytes()).unwrap();
        assert_eq!(member.id, MemberId(0x8e9e05c52164694d));
        assert_eq!(member.to_json(), text.as_bytes());
        let learner = Member { id: MemberId(1), is_learner: true, ..Member::default() };
        assert_eq!(learner.to_json(), r#"{"id":1,"peerURLs":null,"isLearner":true}"#.as_bytes());
        assert_eq!(Member::from_json(&learner.to_json()), Ok(learner));
    }

    #[test]
    fn other_rows() {
        let downgrade = Downgrade { enabled: true, target: "3.6.0".into() };
        assert_eq!(downgrade.to_json(), r#"{"target-version":"3.6.0","enabled":true}"#.as_bytes());
        assert_eq!(Downgrade::from_json(&downgrade.to_json()), Ok(downgrade));
        let conf = ConfState::simple(vec![MemberId(1), MemberId(u64::MAX)], vec![]);
        assert_eq!(conf_state(&conf), r#"{"voters":[1,18446744073709551615],"auto_leave":false}"#.as_bytes());
        let attributes = Attributes {
            name: "a".into(),
            client_urls: vec!["u".into(), "v".into()],
            ..Attributes::default()
        };
        assert_eq!(attributes.to_json(), r#"{"name":"a","clientURLs":["u","v"]}"#);
        assert_eq!(Attributes::default().to_json(), "{}");
        let own = Attributes { is_auto: true, stop_reservation: 7, ..Attributes::default() };
        assert_eq!(own.to_json(), r#"{"quorateAuto":true,"quorateStopReservation":7}"#);
        assert_eq!(Attributes::from_json(own.to_json().as_bytes()), Ok(own));
        let leaving = Attributes { stop_reservation: Attributes::LEAVING, ..Attributes::default() };
        assert_eq!(Attributes::from_json(leaving.to_json().as_bytes()), Ok(leaving));
    }
}
