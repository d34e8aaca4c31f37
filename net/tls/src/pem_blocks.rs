//! Reads the blocks of a PEM file. Every certificate, key and revocation list in PEM is read here.
//!
//! A block may begin anywhere, so a byte order mark or a missing newline hides none. A damaged block fails the whole file:
//! skipping it would drop a CA or a revocation in silence. No error quotes the file, which may hold a private key.

use pem::Pem;

const DAMAGED: &str = "a PEM block is corrupted or incomplete; repair or remove it";

pub(crate) fn parse(file: &[u8]) -> Result<Vec<Pem>, String> {
    let text = without_comments_and_gaps(&notation::text::decode_lossy(file));
    let blocks = pem::parse_many(&text).map_err(|_| DAMAGED)?;

    // The library takes a block that lacks its first or its last line for other text.
    let is_complete =
        ["-----BEGIN", "-----END"].iter().all(|mark| text.matches(mark).count() == blocks.len());
    if is_complete { Ok(blocks) } else { Err(DAMAGED.into()) }
}

/// Removes two kinds of lines that Go ignores and the library does not. The library would find a block that is commented out
/// with `#`, and it takes any empty line for the end of a block's headers.
fn without_comments_and_gaps(text: &str) -> String {
    let mut kept: Vec<&str> = Vec::new();
    for line in text.lines().map(str::trim) {
        let follows_header = kept.last().is_some_and(|last| last.contains(':'));
        if !line.starts_with('#') && (!line.is_empty() || follows_header) {
            kept.push(line);
        }
    }
    kept.join("\n")
}
