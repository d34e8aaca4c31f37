//! Indents the continuation lines of a YAML quoted string, `[list]` or `{map}` that spans several lines.
//!
//! Go's YAML parser accepts such lines with any indentation, even with tabs or none. Our parser follows YAML 1.2, which
//! requires them to be indented with spaces. Leading spaces on these lines are not part of the value, so adding spaces
//! changes neither the parsed values nor the line numbers in errors.

/// Maximum number of spaces added to one line. No key of a configuration file is indented that far.
const INDENT_MAX: usize = 64;

#[derive(Default)]
struct Scanner {
    /// The opening quote character, while the scanner is inside a quoted string.
    quote: Option<char>,
    /// The number of brackets and braces that are not closed yet.
    depth: usize,
    /// True inside an unquoted value, where quotes are ordinary characters.
    in_plain: bool,
    /// The column of the outermost quote, bracket or brace that is not closed yet.
    column: usize,
    /// Inside a block scalar (`|` or `>`): the indentation of the line that began it. Otherwise `None`.
    block: Option<usize>,
}

pub fn indented(text: &str) -> String {
    let mut scanner = Scanner::default();
    let mut out = String::new();
    for line in text.split_inclusive('\n') {
        let indent = line.len() - line.trim_start_matches(' ').len();
        if scanner.quote.is_some() || scanner.depth > 0 {
            out += &" ".repeat(INDENT_MAX.min(scanner.column + 1));
            scanner.scan(line, indent);
        } else if !line.trim().is_empty() && scanner.block.is_none_or(|outer| indent <= outer) {
            scanner = Scanner::default();
            scanner.scan(line, indent);
        }
        out += line;
    }
    out
}

impl Scanner {
    fn scan(&mut self, line: &str, indent: usize) {
        let mut letters = line.char_indices().peekable();
        while let Some((at, letter)) = letters.next() {
            if let Some(quote) = self.quote {
                // An escaped quote (`''`) is scanned as closing and reopening the value.
                if letter == quote {
                    self.quote = None;
                } else if quote == '"' && letter == '\\' {
                    letters.next();
                }
                continue;
            }

            let before_space = letters.peek().is_none_or(|(_, next)| next.is_whitespace());
            let in_flow = self.depth > 0;
            if !in_flow {
                self.column = at;
            }

            match letter {
                '#' if at == 0 || line[..at].ends_with([' ', '\t']) => return,
                ':' if before_space || in_flow && !self.in_plain => self.in_plain = false,
                ',' if in_flow => self.in_plain = false,
                ']' | '}' if in_flow => {
                    self.depth -= 1;
                    self.in_plain = false;
                }
                _ if self.in_plain || letter.is_whitespace() => {}
                '-' | '?' if before_space => {}
                // An anchor or a tag precedes its value, which may still open with a quote or a bracket.
                '&' | '!' => while letters.next_if(|(_, next)| !next.is_whitespace()).is_some() {},
                '[' | '{' => self.depth += 1,
                '"' | '\'' => self.quote = Some(letter),
                '|' | '>' if !in_flow => {
                    self.block = Some(indent);
                    return;
                }
                _ => self.in_plain = true,
            }
        }
    }
}
