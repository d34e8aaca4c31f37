//! The value of `--initial-cluster`: the members with which a cluster is bootstrapped.

use crate::Error;
use member::restart::InitialMember;
use notation::{Url, UrlError, parse_urls};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The sorted peer URLs of each member, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialMembers(pub BTreeMap<String, Vec<Url>>);

impl InitialMembers {
    /// Parses `name=URL,name=URL`. A member with several URLs repeats its name.
    pub fn parse(text: &str) -> Result<InitialMembers, UrlError> {
        let mut members: BTreeMap<String, Vec<Url>> = BTreeMap::new();
        for item in notation::items(text).filter(|item| !item.is_empty()) {
            let (name, url) = item.split_once('=').unwrap_or((item, ""));
            let urls = parse_urls(url)?;
            members.entry(name.to_string()).or_default().extend(urls);
        }

        for urls in members.values_mut() {
            urls.sort();
        }
        Ok(InitialMembers(members))
    }

    /// Returns the peer URLs of a member, or etcd's startup error if the member is not listed.
    pub fn urls_of(&self, name: &str) -> Result<&[Url], Error> {
        let urls = self.0.get(name).map(Vec::as_slice);
        urls.ok_or_else(|| Error::NotListed(name.to_owned()))
    }

    /// Returns the sorted peer URLs of all members except `name`.
    pub fn urls_without(&self, name: &str) -> Vec<String> {
        let others = self.0.iter().filter(|(other, _)| *other != name).flat_map(|(_, urls)| urls);
        let mut urls: Vec<String> = others.map(Url::to_string).collect();
        urls.sort();
        urls
    }

    /// Returns the members in the form that bootstrapping a data directory requires.
    pub fn to_vec(&self) -> Vec<InitialMember> {
        let texts = |urls: &[Url]| urls.iter().map(|url| url.as_str().to_owned()).collect();
        let member =
            |(name, urls): (&String, &Vec<Url>)| InitialMember { name: name.clone(), peer_urls: texts(urls) };
        self.0.iter().map(member).collect()
    }

    /// Fails if a URL is listed twice.
    pub fn check_duplicates(&self) -> Result<(), Error> {
        let mut seen = BTreeSet::new();
        if self.0.values().flatten().all(|url| seen.insert(url)) {
            return Ok(());
        }
        Err(Error::Duplicate(self.to_string()))
    }
}

impl fmt::Display for InitialMembers {
    /// `name=URL,…`, sorted.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut pairs: Vec<String> = self
            .0
            .iter()
            .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")))
            .collect();
        pairs.sort();
        f.write_str(&pairs.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_grouped_by_name() {
        let members = InitialMembers::parse("b=http://b:1,,a=http://a:2,b=http://B:1").expect("valid");
        assert_eq!(members.0.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(members.to_string(), "a=http://a:2,b=http://B:1,b=http://b:1");
        assert_eq!(InitialMembers::parse(""), Ok(InitialMembers::default()));
        for (text, error) in [
            ("a", "URL scheme must be http, https, unix, or unixs: "),
            ("a=b", "URL scheme must be http, https, unix, or unixs: b"),
            ("a=http://a", "URL address does not have the form \"host:port\": http://a"),
        ] {
            assert_eq!(InitialMembers::parse(text).unwrap_err().to_string(), error);
        }
    }
}
