//! Splits lines of JSON and YAML into pieces with a colour. A wrong guess costs only a colour: the pieces are the line.

/// A class of the style sheet, and the text.
pub type Piece<'a> = (&'static str, &'a str);

/// Deeper levels get no further indentation.
const DEPTH_MAX: usize = 40;

/// Indents valid JSON. Unlike a parser, it keeps the order of fields and the digits of numbers. It stops after `bytes_max`.
pub fn indent_json(json: &str, bytes_max: usize) -> String {
    let mut out = String::new();
    let mut depth = 0_usize;
    let mut rest = json.trim_start();
    while !rest.is_empty() && out.len() <= bytes_max {
        let (token, after) = rest.split_at(token_length(rest));
        rest = after.trim_start();

        // An empty object or list stays on one line.
        let opens = matches!(token, "{" | "[") && !rest.starts_with(['}', ']']);
        if matches!(token, "}" | "]") && !out.ends_with(['{', '[']) {
            depth = depth.saturating_sub(1);
            out += &format!("\n{}", "  ".repeat(depth.min(DEPTH_MAX)));
        }

        out += token;
        depth += usize::from(opens);
        if opens || token == "," {
            out += &format!("\n{}", "  ".repeat(depth.min(DEPTH_MAX)));
        } else if token == ":" {
            out.push(' ');
        }
    }

    out
}

/// The length of the string, word or single character at the start of `text`.
fn token_length(text: &str) -> usize {
    let is_apart = |c: char| c.is_whitespace() || "{}[],:\"".contains(c);
    let mut chars = text.char_indices();
    match chars.next() {
        Some((_, '"')) => {
            while let Some((at, c)) = chars.next() {
                match c {
                    '"' => return at + 1,
                    '\\' => _ = chars.next(),
                    _ => {}
                }
            }
            text.len()
        }
        Some((_, c)) if is_apart(c) => c.len_utf8(),
        _ => text.find(is_apart).unwrap_or(text.len()),
    }
}

pub fn json(mut line: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    while !line.is_empty() {
        let plain = line.find(|c: char| !c.is_whitespace() && !"{}[],:".contains(c)).unwrap_or(line.len());
        let (token, rest) = line.split_at(if plain > 0 { plain } else { token_length(line) });
        let class = match token.starts_with('"') {
            _ if plain > 0 => "",
            true if rest.starts_with(':') => "field",
            true => "string",
            false => "literal",
        };

        pieces.push((class, token));
        line = rest;
    }
    pieces
}

pub fn yaml(line: &str) -> Vec<Piece<'_>> {
    let mut content = line.trim_start();
    while let Some(rest) = content.strip_prefix("- ") {
        content = rest.trim_start();
    }
    let indent = ("", &line[..line.len() - content.len()]);
    if content.starts_with('#') {
        return vec![indent, ("muted", content)];
    }

    let quoted = if content.starts_with('"') { token_length(content) } else { 0 };
    let colon =
        content[quoted..].find(": ").map(|at| at + quoted).or(content.strip_suffix(':').map(str::len));
    let (field, separator, value) = match colon {
        Some(at) => (&content[..at], ":", &content[at + 1..]),
        None => ("", "", content),
    };

    let class = match value.trim() {
        "|" | "|-" | "|+" | ">" | ">-" | "{}" | "[]" => "",
        word if ["true", "false", "null"].contains(&word) || word.parse::<f64>().is_ok() => "literal",
        _ => "string",
    };
    vec![indent, ("field", field), ("", separator), (class, value)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indented_json_keeps_its_order_and_digits() {
        let indented = indent_json(r#" {"z":[1e400, {}],"a\"{":[ ],"b":"["} "#, usize::MAX);
        assert_eq!(indented, "{\n  \"z\": [\n    1e400,\n    {}\n  ],\n  \"a\\\"{\": [],\n  \"b\": \"[\"\n}");
        assert!(indent_json(&"[".repeat(100_000), 1000).len() < 1200);
    }

    #[test]
    fn the_pieces_are_the_line() {
        for line in [
            "",
            "  \"a: b\": \"ö\\\"\", 1",
            "- - name: x # y",
            "\"open",
            "\"\\",
            "# c",
            "a:",
            "\"a:\"",
            "\u{2003}:",
        ] {
            for pieces in [json(line), yaml(line)] {
                assert_eq!(pieces.iter().map(|(_, text)| *text).collect::<String>(), line);
            }
        }
        assert_eq!(yaml("- port: 80"), [("", "- "), ("field", "port"), ("", ":"), ("literal", " 80")]);
        assert_eq!(json("\"a\": \"b\""), [("field", "\"a\""), ("", ": "), ("string", "\"b\"")]);
    }
}
