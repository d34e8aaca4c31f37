//! Parses and evaluates gofail's terms, such as `50%3*sleep("1s")->panic`.

use notation::parse_duration;
use std::time::Duration;

/// A chain of terms, separated by `->`. A term is an action with optional limits: a count (`3*`) or a probability
/// (`50%`). Each evaluation fires the first term that its limits allow.
#[derive(Debug)]
pub struct Terms {
    pub text: String,
    /// How often any term has fired.
    pub count: u64,
    chain: Vec<Term>,
}

#[derive(Debug)]
struct Term {
    limits: Vec<Limit>,
    action: Action,
}

#[derive(Debug)]
enum Limit {
    Times(u64),
    Percent(f64),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Off,
    Return(String),
    Sleep(Duration),
    Panic(String),
    Break,
    Print,
}

impl Terms {
    pub fn parse(text: &str) -> Option<Terms> {
        let chain = text.split("->").map(Term::parse).collect::<Option<Vec<_>>>()?;
        Some(Terms { text: text.to_owned(), count: 0, chain })
    }

    /// Returns the action of the first term that fires, and decrements that term's count limit, if it has one.
    pub fn next(&mut self) -> Action {
        for term in &mut self.chain {
            if term.limits.iter_mut().all(Limit::allows) {
                self.count += 1;
                return term.action.clone();
            }
        }
        Action::Off
    }
}

impl Limit {
    fn allows(&mut self) -> bool {
        match self {
            Limit::Times(left) => {
                let any = *left > 0;
                *left = left.saturating_sub(1);
                any
            }
            Limit::Percent(percent) => fastrand::f64() * 100.0 <= *percent,
        }
    }
}

impl Term {
    /// Parses the limits, the action and its optional value in parentheses.
    fn parse(mut text: &str) -> Option<Term> {
        let mut limits = Vec::new();
        while let Some(end) = text.find(|c: char| !c.is_ascii_digit() && c != '.').filter(|end| *end > 0) {
            let (number, rest) = text.split_at(end);
            limits.push(match rest.as_bytes()[0] {
                b'*' => Limit::Times(number.parse().ok()?),
                b'%' => Limit::Percent(number.parse().ok()?),
                _ => return None,
            });
            text = &rest[1..];
        }

        let (name, value) = match text.split_once('(') {
            Some((name, rest)) => (name, rest.strip_suffix(')')?),
            None => (text, ""),
        };
        let quoted = value.strip_circumfix('"', '"');
        let plain = value.is_empty() || value.parse::<i64>().is_ok() || matches!(value, "true" | "false");
        if quoted.is_none() && !plain {
            return None;
        }

        let action = match name {
            "off" => Action::Off,
            "return" => Action::Return(quoted.unwrap_or(value).to_owned()),
            "sleep" => Action::Sleep(match quoted {
                Some(text) => parse_duration(text).ok()?.to_std(),
                None => Duration::from_millis(value.parse().ok()?),
            }),
            "panic" => {
                Action::Panic(if value.is_empty() { "{}" } else { quoted.unwrap_or(value) }.to_owned())
            }
            "break" => Action::Break,
            "print" => Action::Print,
            _ => return None,
        };
        Some(Term { limits, action })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn actions(text: &str, times: usize) -> Vec<Action> {
        let mut terms = Terms::parse(text).expect("they parse");
        (0..times).map(|_| terms.next()).collect()
    }

    #[test]
    fn terms_fire_in_order() {
        let one = Duration::from_secs(1);
        let ten = Duration::from_millis(10);
        assert_eq!(actions("sleep(\"1s\")", 2), [Action::Sleep(one), Action::Sleep(one)]);
        assert_eq!(
            actions("2*off->1*sleep(10)->panic", 4)[1..],
            [Action::Off, Action::Sleep(ten), Action::Panic("{}".into())]
        );
        assert_eq!(actions("1*return(\"no space\")", 2), [Action::Return("no space".into()), Action::Off]);
        assert_eq!(actions("0.0%panic->100%return(7)", 1), [Action::Return("7".into())]);
    }

    #[test]
    fn what_gofail_refuses_is_refused() {
        for text in ["", "explode", "3panic", "sleep(\"1s\"", "return(word)", "panic->", "sleep", "2*"] {
            assert!(Terms::parse(text).is_none(), "{text}");
        }
    }
}
