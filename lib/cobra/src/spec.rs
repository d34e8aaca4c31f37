//! The types that define a program's commands.

use crate::{exit, flag::Flag};

/// A program's commands, and its deviations from cobra's defaults.
#[derive(Debug)]
pub struct Program<A: 'static> {
    pub root: &'static Command<A>,
    /// Headings under which the root's help lists the commands, in this order. If empty, the commands form a single
    /// list.
    pub groups: &'static [&'static str],
    /// The last line of every help text, which tells the user how to list the root command's flags.
    ///
    /// If this is set, a help text starts with the command's description and omits the root command's flags. If it is
    /// `None`, a help text is just the usage, with all flags.
    pub flags_hint: Option<&'static str>,
    /// Whether a usage error is printed again after the usage text.
    pub repeats_usage_errors: bool,
}

/// The definition of a command. `A` is the program's type for actions.
#[derive(Debug)]
pub struct Command<A: 'static> {
    /// The usage line without the names of the parent commands. Its first word is this command's name.
    pub usage: &'static str,
    /// The one-line description that appears in the parent's list of commands.
    pub short: &'static str,
    /// Printed above the usage instead of `short`, unless empty.
    pub long: &'static str,
    /// `PROGRAM` is a placeholder for the root's name, for a command that several programs offer.
    pub example: &'static str,
    /// The heading under which the root's help lists this command; one of [`Program::groups`].
    pub group: &'static str,
    /// Flags of this command alone.
    pub flags: &'static [Flag],
    /// Flags of this command that all its subcommands inherit.
    pub persistent: &'static [Flag],
    pub children: &'static [Command<A>],
    /// The action to run. A command without one prints its help.
    pub action: Option<A>,
    pub positional: Positional,
    /// Set on a root to depart from cobra at all levels: a command cannot be abbreviated, an unknown help topic is an
    /// error, and an unknown flag gets a suggestion instead of the usage. A command's own flags take decimal numbers, and
    /// refuse a second value.
    pub strict: bool,
    /// A hidden command is not listed or completed, and cannot be abbreviated.
    pub hidden: bool,
    /// The exit code of a usage error. A command that reports a finding with cobra's code, 1, needs another.
    pub usage_code: i32,
}

/// Which positional arguments the parser itself accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Positional {
    /// Any arguments; the command validates them itself.
    Any,
    /// No arguments, apart from those that [say nothing](crate::parse::says_nothing).
    None,
    /// Exactly this number of arguments.
    Exactly(usize),
    /// Exactly one of these words.
    OneOf(&'static [&'static str]),
}

impl<A> Command<A> {
    /// Returns the same command, which now refuses arguments.
    #[must_use]
    pub const fn without_arguments(mut self) -> Command<A> {
        self.positional = Positional::None;
        self
    }

    /// An empty command, as the base for struct update syntax.
    pub const NONE: Command<A> = Command {
        usage: "",
        short: "",
        long: "",
        example: "",
        group: "",
        flags: &[],
        persistent: &[],
        children: &[],
        action: None,
        positional: Positional::Any,
        strict: false,
        hidden: false,
        usage_code: exit::ERROR,
    };

    #[must_use]
    pub fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or("")
    }

    /// A command without subcommands.
    pub const fn leaf(
        usage: &'static str,
        short: &'static str,
        flags: &'static [Flag],
        action: A,
    ) -> Command<A>
    where
        A: Copy,
    {
        Command { usage, short, flags, action: Some(action), ..Command::NONE }
    }

    /// The subcommand with exactly this name.
    #[must_use]
    pub fn child(&self, name: &[u8]) -> Option<&'static Command<A>> {
        self.children.iter().find(|child| child.name().as_bytes() == name)
    }

    /// The subcommands that are not hidden, sorted by name.
    #[must_use]
    pub fn sorted_children(&self) -> Vec<&'static Command<A>> {
        let mut children: Vec<&'static Command<A>> =
            self.children.iter().filter(|child| !child.hidden).collect();
        children.sort_by_key(|child| child.name());
        children
    }
}
