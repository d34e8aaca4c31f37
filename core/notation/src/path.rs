//! Paths and queries as Go's HTTP library reads them.

/// Removes empty and `.` elements and resolves `..`. A trailing slash is kept.
pub fn clean(path: &str) -> String {
    let mut elements: Vec<&str> = Vec::new();
    for element in path.split('/') {
        match element {
            "" | "." => {}
            ".." => _ = elements.pop(),
            _ => elements.push(element),
        }
    }

    let mut clean = format!("/{}", elements.join("/"));
    if path.ends_with('/') && clean != "/" {
        clean.push('/');
    }
    clean
}

/// Percent-decodes a path. Returns `None` for an invalid escape.
pub fn decoded(path: &str) -> Option<String> {
    // A plus sign means a space only in a query.
    unescape(&path.replace('+', "%2B"))
}

/// The values of `key` in a query, in order. Pairs with an invalid escape or a semicolon are skipped.
pub fn query_values(query: &str, key: &str) -> Vec<String> {
    query
        .split('&')
        .filter(|pair| !pair.is_empty() && !pair.contains(';'))
        .filter_map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((unescape(name)?, unescape(value)?))
        })
        .filter(|(name, _)| name == key)
        .map(|(_, value)| value)
        .collect()
}

fn unescape(text: &str) -> Option<String> {
    // Validate the escapes first: `percent_encoding` keeps an invalid escape as it is, but Go refuses it.
    let is_escape = |after: &str| {
        after.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    let is_valid = text.split('%').skip(1).all(is_escape);
    is_valid.then(|| {
        percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        for (path, cleaned) in [
            ("", "/"),
            ("/", "/"),
            ("/health", "/health"),
            ("//health", "/health"),
            ("/a/./b/../health", "/a/health"),
            ("/../health/", "/health/"),
            ("/..", "/"),
        ] {
            assert_eq!(clean(path), cleaned, "{path}");
        }
    }

    #[test]
    fn paths_may_have_escapes() {
        assert_eq!(decoded("/v3/%6Bv+%2f").as_deref(), Some("/v3/kv+/"));
        assert_eq!(decoded("/v3/%6"), None);
    }

    #[test]
    fn queries_are_read_pair_by_pair() {
        let values = |query| query_values(query, "exclude");
        assert_eq!(values("exclude=a&x=1&exclude=b+c%2Fd&exclude"), ["a", "b c/d", ""]);
        assert_eq!(values("e%78clude=a&exclude=%zz&exclude=a;b&&"), ["a"]);
        assert_eq!(values("exclude=%2"), Vec::<String>::new());
    }
}
