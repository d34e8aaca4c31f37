//! Finds the PEM blocks in a file as Go's `encoding/pem` does: other text and damaged blocks are skipped.

use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, GeneralPurposeConfig},
};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

pub(crate) struct Block {
    pub label: String,
    /// True if the block is a key protected by a pass phrase, in PKCS #8 or in OpenSSL's older `DEK-Info` format.
    pub is_encrypted: bool,
    pub der: Vec<u8>,
}

pub(crate) fn parse(file: &[u8]) -> Vec<Block> {
    let text = String::from_utf8_lossy(file);
    let mut blocks = Vec::new();
    let mut open = None;

    for line in text.lines().map(|line| line.trim_end_matches([' ', '\t'])) {
        if let Some(begin) = line.strip_prefix("-----BEGIN ") {
            open = Some((begin, Vec::new()));
        } else if let Some(end) = line.strip_prefix("-----END ") {
            if let Some((begin, lines)) = open.take()
                && begin == end
                && let Some(label) = end.strip_suffix("-----")
                && let Some(block) = decode(label, &lines)
            {
                blocks.push(block);
            }
        } else if let Some((_, lines)) = &mut open {
            lines.push(line);
        }
    }
    blocks
}

fn decode(label: &str, lines: &[&str]) -> Option<Block> {
    let (headers, body) = lines.split_at(lines.iter().take_while(|line| line.contains(':')).count());
    if body.is_empty() && !headers.is_empty() {
        return None;
    }

    Some(Block {
        label: label.to_owned(),
        is_encrypted: label.starts_with("ENCRYPTED")
            || headers.iter().any(|line| line.starts_with("DEK-Info")),
        der: BASE64.decode(body.concat().replace([' ', '\t', '\r'], "")).ok()?,
    })
}
