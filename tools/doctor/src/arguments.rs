//! A member's command line, in which the checks look up single flags.
//!
//! Variables and a configuration file set flags too, so a flag that is missing here may still be set.

/// The arguments after the program's name.
#[derive(Clone, Debug, Default)]
pub struct Arguments(pub Vec<String>);

impl Arguments {
    /// Returns the last value of a flag that takes one. With a configuration file, the member ignores etcd's flags, and the file may override ours.
    #[must_use]
    pub fn value(&self, flag: &str) -> Option<&str> {
        if self.names_file() { None } else { self.find(flag) }
    }

    #[must_use]
    pub fn names_file(&self) -> bool {
        self.find("config-file").is_some_and(|path| !path.is_empty())
    }

    fn find(&self, flag: &str) -> Option<&str> {
        self.0.iter().enumerate().rev().find_map(|(at, word)| {
            match word.strip_prefix("--").or(word.strip_prefix('-'))?.strip_prefix(flag)? {
                "" => self.0.get(at + 1).map(String::as_str),
                rest => rest.strip_prefix('='),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::examples::arguments;

    #[test]
    fn the_last_value_counts_unless_a_file_is_named() {
        let given = arguments("--name a -name=b --name-suffix c --data-dir d --wal-dir");
        let values = ["name", "data-dir", "wal-dir", "data"].map(|flag| given.value(flag));
        assert_eq!(values, [Some("b"), Some("d"), None, None]);
        assert_eq!(arguments("--name a --config-file f").value("name"), None);
    }
}
