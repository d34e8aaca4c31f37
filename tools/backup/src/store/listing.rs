//! Removes foreign names from a bucket's listing, because `object_store` fails a whole listing for one name that is no
//! valid [`Path`].

use object_store::path::Path;

use super::refusal::element;

/// The XML elements for one entry of a listing, and for its name.
struct EntryTags {
    tag: &'static str,
    name_tag: &'static str,
    is_folder: bool,
}

/// S3 and Google use the first two, and Azure the others.
const ENTRIES: [EntryTags; 4] = [
    EntryTags { tag: "Contents", name_tag: "Key", is_folder: false },
    EntryTags { tag: "CommonPrefixes", name_tag: "Prefix", is_folder: true },
    EntryTags { tag: "Blob", name_tag: "Name", is_folder: false },
    EntryTags { tag: "BlobPrefix", name_tag: "Name", is_folder: true },
];

pub fn is_requested(query: &str) -> bool {
    query.split('&').any(|pair| matches!(pair, "list-type=2" | "comp=list"))
}

/// False for a web page, which the library would read as an empty listing.
pub fn is_genuine(response: &str) -> bool {
    ["<ListBucketResult", "<EnumerationResults"].iter().any(|root| response.contains(root))
}

/// Works on the text, since a listing with control characters is no valid XML.
pub fn without_odd_names(listing: &[u8]) -> String {
    let mut xml = String::from_utf8_lossy(listing).into_owned();
    for EntryTags { tag, name_tag, is_folder } in ENTRIES {
        let start = format!("<{tag}>");
        let end = format!("</{tag}>");
        let is_odd = |entry| !element(entry, name_tag).is_some_and(|name| is_usable(name, is_folder));
        let kept = xml.split_inclusive(&end).map(|piece| match piece.split_once(&start) {
            Some((before, entry)) if is_odd(entry) => before,
            _ => piece,
        });
        xml = kept.collect();
    }
    xml
}

fn is_usable(escaped: &str, is_folder: bool) -> bool {
    // The library would read `name/` as the object `name`, and may trim `.. ` to `..`.
    quick_xml::escape::unescape(escaped).is_ok_and(|name| {
        (is_folder || !name.ends_with('/')) && Path::parse(&name).is_ok() && Path::parse(name.trim()).is_ok()
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn azures_listing_keeps_its_other_entries_and_its_marker() {
        let kept = "<Blob><Name>it&#39;s/a&amp;b</Name></Blob></Blobs><NextMarker>a//b</NextMarker>";
        let odd = "<BlobPrefix><Name>a//</Name></BlobPrefix><Blob><Name Encoded=\"true\">%01</Name></Blob>";
        assert_eq!(
            super::without_odd_names(format!("<Blobs>{odd}{kept}").as_bytes()),
            format!("<Blobs>{kept}")
        );
    }
}
