//! An incremental scanner that validates a JSON value and finds its end, without buffering it.
//!
//! Clients see the error messages, which match those of Go's `encoding/json`.

use notation::quote;

/// The maximum nesting of arrays and objects, as in Go.
const DEPTH_MAX: usize = 10_000;

/// The scanner's position in the JSON grammar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Before a value. With `or_end`, `]` is also allowed.
    Value {
        or_end: bool,
    },
    /// Before a key. With `or_end`, `}` is also allowed.
    Key {
        or_end: bool,
    },
    /// After a value or a key.
    After,
    String,
    Escape,
    /// In a `\u` escape, after this many hexadecimal digits.
    Unicode(u8),
    Number(Number),
    /// In `true`, `false` or `null`, after this many bytes.
    Literal(&'static [u8], usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Number {
    Minus,
    Zero,
    Integer,
    Point,
    Fraction,
    Exponent,
    ExponentSign,
    ExponentDigits,
}

/// An enclosing array or object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Container {
    Array,
    /// An object in which a key is being scanned.
    Key,
    /// An object in which a value is being scanned.
    Member,
}

#[derive(Debug)]
pub(crate) struct Scanner {
    state: State,
    containers: Vec<Container>,
}

impl Default for Scanner {
    fn default() -> Scanner {
        Scanner { state: State::Value { or_end: false }, containers: Vec::new() }
    }
}

impl Scanner {
    /// Scans more input. If the value ends in it, returns how many of these bytes belong to the value.
    pub(crate) fn advance(&mut self, text: &[u8]) -> Result<Option<usize>, String> {
        let mut at = 0;
        loop {
            if self.state == State::String {
                at += plain_len(&text[at..]);
            }
            let Some(&byte) = text.get(at) else { return Ok(None) };
            if self.step(byte)? {
                return Ok(Some(at + 1));
            }
            if self.at_end() {
                // The end of a number is detected only at the byte after it.
                return Ok(Some(at));
            }
            at += 1;
        }
    }

    /// Handles the end of the input. Returns true if it completes a value, which happens only for a number.
    pub(crate) fn end(&mut self) -> bool {
        self.step(b' ').is_ok_and(|_| self.at_end())
    }

    fn at_end(&self) -> bool {
        self.containers.is_empty() && self.state == State::After
    }

    /// Returns true if this byte completes the top-level value.
    fn step(&mut self, byte: u8) -> Result<bool, String> {
        let refused = |context: &str| Err(error(byte, context));
        let space = matches!(byte, b' ' | b'\t' | b'\r' | b'\n');

        match self.state {
            State::Value { .. } | State::Key { .. } | State::After if space => {}
            State::Value { or_end: true } if byte == b']' => return Ok(self.close()),
            State::Value { .. } => self.begin(byte)?,
            State::Key { or_end: true } if byte == b'}' => return Ok(self.close()),
            State::Key { .. } if byte == b'"' => self.state = State::String,
            State::Key { .. } => return refused("looking for beginning of object key string"),
            State::After => return self.after(byte),
            State::String => match byte {
                b'"' => {
                    self.state = State::After;
                    return Ok(self.at_end());
                }
                b'\\' => self.state = State::Escape,
                0..0x20 => return refused("in string literal"),
                _ => {}
            },
            State::Escape => match byte {
                b'b' | b'f' | b'n' | b'r' | b't' | b'\\' | b'/' | b'"' => self.state = State::String,
                b'u' => self.state = State::Unicode(0),
                _ => return refused("in string escape code"),
            },
            State::Unicode(_) if !byte.is_ascii_hexdigit() => {
                return refused("in \\u hexadecimal character escape");
            }
            State::Unicode(3) => self.state = State::String,
            State::Unicode(seen) => self.state = State::Unicode(seen + 1),
            State::Number(number) => return self.number(number, byte),
            State::Literal(word, seen) if byte != word[seen] => {
                let due = char::from(word[seen]);
                let word = String::from_utf8_lossy(word);
                return refused(&format!("in literal {word} (expecting '{due}')"));
            }
            State::Literal(word, seen) if seen + 1 < word.len() => {
                self.state = State::Literal(word, seen + 1)
            }
            State::Literal(..) => {
                self.state = State::After;
                return Ok(self.at_end());
            }
        }
        Ok(false)
    }

    fn begin(&mut self, byte: u8) -> Result<(), String> {
        self.state = match byte {
            b'{' => {
                self.open(byte, Container::Key)?;
                State::Key { or_end: true }
            }
            b'[' => {
                self.open(byte, Container::Array)?;
                State::Value { or_end: true }
            }
            b'"' => State::String,
            b'-' => State::Number(Number::Minus),
            b'0' => State::Number(Number::Zero),
            b'1'..=b'9' => State::Number(Number::Integer),
            b't' => State::Literal(b"true", 1),
            b'f' => State::Literal(b"false", 1),
            b'n' => State::Literal(b"null", 1),
            _ => return Err(error(byte, "looking for beginning of value")),
        };
        Ok(())
    }

    fn open(&mut self, byte: u8, container: Container) -> Result<(), String> {
        if self.containers.len() == DEPTH_MAX {
            return Err(error(byte, "exceeded max depth"));
        }
        self.containers.push(container);
        Ok(())
    }

    /// Closes the innermost container. Returns true if it was the outermost one.
    fn close(&mut self) -> bool {
        self.containers.pop();
        self.state = State::After;
        self.containers.is_empty()
    }

    fn after(&mut self, byte: u8) -> Result<bool, String> {
        let Some(container) = self.containers.last_mut() else { return Ok(false) };
        match (*container, byte) {
            (Container::Key, b':') => {
                *container = Container::Member;
                self.state = State::Value { or_end: false };
            }
            (Container::Member, b',') => {
                *container = Container::Key;
                self.state = State::Key { or_end: false };
            }
            (Container::Array, b',') => self.state = State::Value { or_end: false },
            (Container::Member, b'}') | (Container::Array, b']') => return Ok(self.close()),
            (Container::Key, _) => return Err(error(byte, "after object key")),
            (Container::Member, _) => return Err(error(byte, "after object key:value pair")),
            (Container::Array, _) => return Err(error(byte, "after array element")),
        }
        Ok(false)
    }

    fn number(&mut self, number: Number, byte: u8) -> Result<bool, String> {
        let next = match (number, byte) {
            (Number::Minus, b'0') => Number::Zero,
            (Number::Minus, b'1'..=b'9') | (Number::Integer, b'0'..=b'9') => Number::Integer,
            (Number::Zero | Number::Integer, b'.') => Number::Point,
            (Number::Point | Number::Fraction, b'0'..=b'9') => Number::Fraction,
            (Number::Zero | Number::Integer | Number::Fraction, b'e' | b'E') => Number::Exponent,
            (Number::Exponent, b'+' | b'-') => Number::ExponentSign,
            (Number::Exponent | Number::ExponentSign | Number::ExponentDigits, b'0'..=b'9') => {
                Number::ExponentDigits
            }
            (Number::Minus, _) => return Err(error(byte, "in numeric literal")),
            (Number::Point, _) => return Err(error(byte, "after decimal point in numeric literal")),
            (Number::Exponent | Number::ExponentSign, _) => {
                return Err(error(byte, "in exponent of numeric literal"));
            }
            _ => {
                // The number has ended, and this byte belongs to the text after it.
                self.state = State::After;
                return if self.at_end() { Ok(false) } else { self.step(byte) };
            }
        };

        self.state = State::Number(next);
        Ok(false)
    }
}

/// The number of bytes at the start of a string's remainder that are neither a quote, a backslash nor a control character.
fn plain_len(text: &[u8]) -> usize {
    let run = &text[..memchr::memchr2(b'"', b'\\', text).unwrap_or(text.len())];
    // Unlike a search, a minimum is computed many bytes at a time.
    match run.iter().copied().min() {
        Some(0..0x20) => run.iter().take_while(|byte| **byte >= 0x20).count(),
        _ => run.len(),
    }
}

fn error(byte: u8, context: &str) -> String {
    let shown = match byte {
        b'\'' => r"\'".to_owned(),
        b'"' => "\"".to_owned(),
        _ => quote(char::from(byte).to_string()).trim_matches('"').to_owned(),
    };
    format!("invalid character '{shown}' {context}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the length of the first value, and checks that scanning byte by byte gives the same result.
    fn first(text: &str) -> Result<Option<usize>, String> {
        let mut scanner = Scanner::default();
        let whole = scanner.advance(text.as_bytes());
        let whole = whole.map(|end| end.or_else(|| scanner.end().then_some(text.len())));
        let mut scanner = Scanner::default();
        let mut cut = Ok(None);
        for at in 0..text.len() {
            cut = scanner.advance(&text.as_bytes()[at..=at]).map(|end| end.map(|end| at + end));
            if cut != Ok(None) {
                break;
            }
        }
        let cut = cut.map(|end| end.or_else(|| scanner.end().then_some(text.len())));
        assert_eq!(whole, cut, "{text:?}");
        whole
    }

    #[test]
    fn finds_the_end_of_a_value() {
        for (text, length) in [
            ("", None),
            ("  ", None),
            ("{", None),
            ("\"a", None),
            ("-", None),
            ("tru", None),
            ("{}", Some(2)),
            (" {} {}", Some(3)),
            ("{\"a\":[1,-2.5e+3,{}, [] ,\"\\u00e4\\\"\"],\"b\":null}x", Some(45)),
            ("12 3", Some(2)),
            ("0", Some(1)),
            ("true false", Some(4)),
            ("\"}\"]", Some(3)),
        ] {
            assert_eq!(first(text), Ok(length), "{text:?}");
        }
    }

    #[test]
    fn errors_match_go() {
        for (text, refused) in [
            ("x", "'x' looking for beginning of value"),
            ("{]", "']' looking for beginning of object key string"),
            ("{\"a\":1,}", "'}' looking for beginning of object key string"),
            ("{\"a\" 1}", "'1' after object key"),
            ("{\"a\":1 2}", "'2' after object key:value pair"),
            ("[1 2]", "'2' after array element"),
            ("\"\n\"", "'\\n' in string literal"),
            ("\"\\x\"", "'x' in string escape code"),
            ("\"\\u12g4\"", "'g' in \\u hexadecimal character escape"),
            ("-x", "'x' in numeric literal"),
            ("1.x", "'x' after decimal point in numeric literal"),
            ("1ex", "'x' in exponent of numeric literal"),
            ("nule", "'e' in literal null (expecting 'l')"),
            ("'", "'\\'' looking for beginning of value"),
            ("\u{e4}", "'\u{c3}' looking for beginning of value"),
        ] {
            assert_eq!(first(text), Err(format!("invalid character {refused}")), "{text:?}");
        }
        let deep = "[".repeat(DEPTH_MAX + 1);
        assert_eq!(first(&deep), Err("invalid character '[' exceeded max depth".into()));
    }
}
