//! The v2 store as JSON: what `.snap` files and snapshot messages carry.
//!
//! Releases up to 3.5 read members, removed members and the cluster version from it; 3.6 and later only write it.
//! This module writes the minimum that the older releases accept: the tree, without statistics or event history.
//!
//! - `/0/members/<hex id>/raftAttributes` holds `{"peerURLs":[…]}`, with `"isLearner":true` for a learner.
//! - `/0/members/<hex id>/attributes` holds `{"name":"…","clientURLs":[…]}`, once the member has published them or
//!   has one of Quorate's own attributes.
//! - `/0/removed_members/<hex id>` has an empty value.
//! - `/0/version` holds the cluster version, such as `3.5.0`, once it is decided.
//! - `/1` is the directory for v2 user keys, and is empty.

use super::{Attributes, Member, Membership, json};
use crate::{Unreadable, Version};
use bytes::Bytes;
use serde_json::{Map, Value, json};
use units::MemberId;

/// Go's zero time. As an `ExpireTime`, it means that the node never expires.
const NEVER: &str = "0001-01-01T00:00:00Z";

impl Membership {
    /// Encodes the membership as the JSON of a v2 store, for a `.snap` file or a snapshot message.
    pub fn to_v2(&self) -> Bytes {
        let mut members = Tree::default();
        for member in self.iter() {
            let mut one = Tree::default();
            let mut raft = String::from("{\"peerURLs\":");
            json::push_strs(&mut raft, &member.peer_urls);
            raft.push_str(if member.is_learner { ",\"isLearner\":true}" } else { "}" });
            one.file("raftAttributes", raft);

            let has_own_attributes = member.attributes.is_auto || member.is_reserved();
            if !member.attributes.client_urls.is_empty() || has_own_attributes {
                one.file("attributes", member.attributes.to_json());
            }
            members.dir(&format!("{:x}", member.id), one);
        }

        let mut removed = Tree::default();
        for id in self.removed() {
            removed.file(&format!("{id:x}"), String::new());
        }

        let mut cluster = Tree::default();
        cluster.dir("members", members);
        cluster.dir("removed_members", removed);
        if let Some(version) = self.version() {
            cluster.file("version", version.to_string());
        }

        let mut root = Tree::default();
        root.dir("0", cluster);
        root.dir("1", Tree::default());
        let store = json!({ "Root": root.node("/"), "CurrentIndex": 0, "CurrentVersion": 2 });
        store.to_string().into()
    }

    /// Parses a v2 store. User data written through the v2 API is an error, because it would be lost.
    pub fn from_v2(bytes: &[u8], learners_max: usize) -> Result<Membership, Unreadable> {
        let store: Value =
            serde_json::from_slice(bytes).map_err(|error| Unreadable::V2Syntax(error.into()))?;
        let root = &store["Root"];

        // `/0` holds the cluster's metadata. `/2` holds the v2 API's users and roles, and is accepted if its
        // subdirectories are empty. Any other non-empty directory is user data.
        for (name, node) in children(root) {
            let expected = name == "0" || (name == "2" && children(node).all(|(_, child)| empty(child)));
            if !expected && !empty(node) {
                return Err(Unreadable::V2UserData(name.to_owned()));
            }
        }

        let cluster = &root["Children"]["0"];
        let mut membership = Membership::new(learners_max);
        for (name, node) in children(&cluster["Children"]["members"]) {
            let member = read_member(name, node)?;
            membership.members.insert(member.id, member);
        }
        for (name, _) in children(&cluster["Children"]["removed_members"]) {
            membership.removed.insert(parse_id(name)?);
        }
        if let Some(text) = cluster["Children"]["version"]["Value"].as_str() {
            membership.version = Some(Version::parse(text)?);
        }
        Ok(membership)
    }
}

fn read_member(name: &str, node: &Value) -> Result<Member, Unreadable> {
    let value = |file: &str| node["Children"][file]["Value"].as_str();
    let raft = value("raftAttributes").ok_or_else(|| Unreadable::V2NoPeerUrls(name.to_owned()))?;
    let attributes = match value("attributes") {
        Some(text) => Attributes::from_json(text.as_bytes())?,
        None => Attributes::default(),
    };

    let member = Member::from_json(raft.as_bytes())?;
    Ok(Member { id: parse_id(name)?, attributes, ..member })
}

fn parse_id(name: &str) -> Result<MemberId, Unreadable> {
    u64::from_str_radix(name, 16).map(MemberId).map_err(|_| Unreadable::V2MemberId(name.to_owned()))
}

fn children(node: &Value) -> impl Iterator<Item = (&str, &Value)> {
    node["Children"].as_object().into_iter().flatten().map(|(name, node)| (name.as_str(), node))
}

/// True if the node has no children, that is, if it is a file or an empty directory.
fn empty(node: &Value) -> bool {
    children(node).next().is_none()
}

/// The children of a directory. Their full paths are computed in [`Tree::node`].
#[derive(Default)]
struct Tree(Vec<(String, Child)>);

enum Child {
    File(String),
    Dir(Tree),
}

impl Tree {
    fn file(&mut self, name: &str, value: String) {
        self.0.push((name.to_owned(), Child::File(value)));
    }

    fn dir(&mut self, name: &str, tree: Tree) {
        self.0.push((name.to_owned(), Child::Dir(tree)));
    }

    fn node(self, path: &str) -> Value {
        let mut nodes = Map::new();
        for (name, child) in self.0 {
            let path = if path == "/" { format!("/{name}") } else { format!("{path}/{name}") };
            let node = match child {
                Child::Dir(tree) => tree.node(&path),
                Child::File(value) => node(&path, &value, Value::Null),
            };
            nodes.insert(name, node);
        }
        node(path, "", Value::Object(nodes))
    }
}

/// Builds the JSON of one v2 store node: a file if `children` is null, and otherwise a directory.
fn node(path: &str, value: &str, children: Value) -> Value {
    json!({
        "Path": path,
        "CreatedIndex": 0,
        "ModifiedIndex": 0,
        "ExpireTime": NEVER,
        "Value": value,
        "Children": children,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_round_trips() {
        let mut membership =
            Membership { learners_max: 1, version: Some(Version::new(3, 5)), ..Membership::default() };
        let attributes = Attributes {
            name: "m<1>".into(),
            client_urls: vec!["http://a:1".into()],
            ..Attributes::default()
        };
        let voter = Member {
            id: MemberId(0x1f),
            peer_urls: vec!["http://a:2".into()],
            attributes,
            is_learner: false,
        };
        let learner = Member {
            id: MemberId(u64::MAX),
            peer_urls: vec!["http://b:2".into()],
            is_learner: true,
            ..Member::default()
        };
        membership.members.extend([(voter.id, voter), (learner.id, learner)]);
        membership.removed.insert(MemberId(7));
        assert_eq!(Membership::from_v2(&membership.to_v2(), 1), Ok(membership));
    }

    /// From a `.snap` file of etcd 3.4.23 (`--snapshot-count 10`), after a learner was added, removed and another
    /// one added.
    #[test]
    fn a_store_of_go() {
        let text = include_bytes!("../../golden/etcd-3.4.23.v2store.json");
        let membership = Membership::from_v2(text, 1).unwrap();
        assert_eq!(membership.version(), Some(Version::new(3, 4)));
        let members: Vec<(MemberId, bool, &str)> =
            membership.iter().map(|m| (m.id, m.is_learner, m.peer_urls[0].as_str())).collect();
        let voter = (MemberId(0x8e9e05c52164694d), false, "http://localhost:2380");
        assert_eq!(members, [voter, (MemberId(0xb44574a5dec2655f), true, "http://127.0.0.1:2")]);
        let attributes = &membership.get(voter.0).unwrap().attributes;
        assert_eq!(attributes.to_json(), r#"{"name":"default","clientURLs":["http://127.0.0.1:21500"]}"#);
        assert_eq!(membership.removed().collect::<Vec<_>>(), [MemberId(0xed14db9acd3eb028)]);
    }

    #[test]
    fn user_data_is_refused() {
        let store = |path: &str| {
            let mut root = json!({ "Root": { "Children": { "0": { "Children": {} } } } });
            root["Root"]["Children"][path] = json!({ "Children": { "a": { "Children": { "b": {} } } } });
            Membership::from_v2(root.to_string().as_bytes(), 1)
        };
        assert!(store("1").is_err());
        assert!(store("2").is_err());
        assert!(store("0").is_ok());
        assert_eq!(Membership::from_v2(b"{}", 0), Ok(Membership::default()));
    }
}
