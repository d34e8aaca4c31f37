//! The peer URLs a member-add request may name.

use notation::Url;

/// A member's peer URLs are missing or invalid. etcd uses this one message for every kind of invalid URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("etcdserver: given member URLs are invalid")]
pub struct BadUrls;

/// Validates and normalizes URLs as etcd does, and sorts them.
pub fn peer_urls(urls: &[String]) -> Result<Vec<String>, BadUrls> {
    if urls.is_empty() {
        return Err(BadUrls);
    }

    let good = urls.iter().map(|url| Url::parse(url).map(|url| url.to_string()));
    let mut good = good.collect::<Result<Vec<_>, _>>().map_err(|_| BadUrls)?;
    good.sort_unstable();
    Ok(good)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn which_urls_are_taken() {
        let check = |urls: &[&str]| peer_urls(&urls.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>());
        let good = check(&[" http://b:2380", "HTTPS://a:1", "http://[::1]:2380", "unix://sock:1"]).unwrap();
        assert_eq!(good, ["http://[::1]:2380", "http://b:2380", "https://a:1", "unix://sock:1"]);
        for bad in [
            "",
            "a:1",
            "http://a",
            "http://a:1/",
            "http://a:1/x",
            "ftp://a:1",
            "http://a:b",
            "http://::1:1",
            "http://",
            "http://a b:1",
        ] {
            assert_eq!(check(&[bad]), Err(BadUrls), "{bad:?}");
        }
        assert_eq!(check(&[]), Err(BadUrls));
    }
}
