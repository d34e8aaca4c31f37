//! Parses the list flags of etcd's tools: one CSV record, with Go's error messages.

/// Why a list cannot be parsed. Lines and columns count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListError {
    #[error("EOF")]
    Blank,
    #[error(
        "{}parse error on line {line}, column {column}: {}",
        if .line > .first_line { format!("record on line {}; ", .first_line) } else { String::new() },
        if *.is_field_quoted { "extraneous or missing \" in quoted-field" } else { "bare \" in non-quoted-field" }
    )]
    Quote { first_line: usize, line: usize, column: usize, is_field_quoted: bool },
}

/// The items of a plain list, without the white space around its commas.
pub fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim)
}

/// Returns the fields of the first record, or an empty list for empty input. Fails on a misplaced quote, and on input
/// that has only line breaks.
pub fn parse_list(text: &str) -> Result<Vec<String>, ListError> {
    if text.is_empty() {
        return Ok(Vec::new());
    }

    let text = text.replace("\r\n", "\n");
    let text = text.trim_suffix('\r');
    let record = text.trim_start_matches('\n');
    if record.is_empty() {
        return Err(ListError::Blank);
    }

    let first_line = text.len() - record.len() + 1;
    let mut fields = Vec::new();
    let mut at = 0;
    loop {
        let field = match record[at..].strip_prefix('"') {
            Some(quoted) => quoted_field(quoted).map(|(field, length)| (field, length + 1)),
            None => bare_field(&record[at..]),
        };
        let (field, length) = field.map_err(|error| error.locate(record.as_bytes(), first_line))?;
        fields.push(field);
        at += length;

        if !record[at..].starts_with(',') {
            return Ok(fields);
        }
        at += 1;
    }
}

/// A misplaced quote, with the number of bytes that follow it in the record.
enum QuoteError {
    Bare(usize),
    Quoted(usize),
    /// The closing quote is missing.
    Open,
}

impl QuoteError {
    fn locate(&self, record: &[u8], first_line: usize) -> ListError {
        let before = match self {
            QuoteError::Bare(remaining) | QuoteError::Quoted(remaining) => record.len() - remaining - 1,
            QuoteError::Open => record.len() - 1,
        };
        // A missing quote is reported one column past the last byte.
        let past = usize::from(matches!(self, QuoteError::Open));
        let is_field_quoted = !matches!(self, QuoteError::Bare(_));

        let lines = record[..before].split(|byte| *byte == b'\n');
        let (line, column) = lines.enumerate().last().map_or((0, 0), |(line, text)| (line, text.len()));
        ListError::Quote { first_line, line: first_line + line, column: column + 1 + past, is_field_quoted }
    }
}

/// Parses the unquoted CSV field at the start of `rest`. Returns the field and its length in bytes.
fn bare_field(rest: &str) -> Result<(String, usize), QuoteError> {
    let end = rest.find([',', '\n']).unwrap_or(rest.len());
    match rest[..end].find('"') {
        Some(at) => Err(QuoteError::Bare(rest.len() - at - 1)),
        None => Ok((rest[..end].to_owned(), end)),
    }
}

/// Parses a quoted CSV field; `text` starts after the opening quote. Returns the field's content, and the number of bytes
/// consumed, including the closing quote.
fn quoted_field(text: &str) -> Result<(String, usize), QuoteError> {
    let mut field = String::new();
    let mut rest = text;
    loop {
        let (part, after) = rest.split_once('"').ok_or(QuoteError::Open)?;
        field.push_str(part);
        match after.as_bytes().first() {
            Some(b'"') => field.push('"'),
            None | Some(b',' | b'\n') => return Ok((field, text.len() - after.len())),
            Some(_) => return Err(QuoteError::Quoted(after.len())),
        }
        rest = &after[1..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records() {
        for (text, fields) in [
            ("a,b", &["a", "b"][..]),
            ("a, ,", &["a", " ", ""]),
            ("\"x,\"\"y\",z", &["x,\"y", "z"]),
            ("\"a\r\nb\"\r\nc", &["a\nb"]),
            ("\n\na\r", &["a"]),
            ("", &[]),
        ] {
            assert_eq!(parse_list(text).unwrap(), fields, "{text:?}");
        }
        for (text, error) in [
            ("\n", "EOF"),
            ("a\"b", "parse error on line 1, column 2: bare \" in non-quoted-field"),
            ("\"a\"b", "parse error on line 1, column 3: extraneous or missing \" in quoted-field"),
            ("a,\"b", "parse error on line 1, column 5: extraneous or missing \" in quoted-field"),
            (
                "\n\"a\nb\"c",
                "record on line 2; parse error on line 3, column 2: extraneous or missing \" in quoted-field",
            ),
        ] {
            assert_eq!(parse_list(text).unwrap_err().to_string(), error, "{text:?}");
        }
    }
}
