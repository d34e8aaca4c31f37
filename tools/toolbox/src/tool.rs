//! One tool of `quorate`.
//!
//! Each tool has its own type of actions, so the tools cannot share one `cobra` tree. Each gets a tree of its own
//! instead, with the root `quorate` and one child.

use std::slice;

use cobra::{
    exit::{self, Outcome},
    flag::Flag,
    help,
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Program},
};

/// The program's name in help texts, hints and completion scripts.
pub const PROGRAM: &str = "quorate";

/// The last line of the help of a command that takes the connection flags.
pub const OPTIONS_HINT: &str = "Use \"quorate options\" for a list of the connection flags.\n";

/// Runs a tool's resolved command. The second parameter is the whole command line.
type Act<A> = fn(Invocation<A>, &[Arg]) -> Outcome;

pub struct Tool {
    pub name: &'static str,
    /// The description in the list of tools.
    pub short: &'static str,
    /// The heading in that list.
    pub group: &'static str,
    pub hidden: bool,
    tree: Box<dyn AnyTree>,
}

impl Tool {
    /// A tool that connects to a cluster. It inherits etcdctl's flags, from which `act` opens a [`session::Session`].
    pub fn client<A: Copy>(group: &'static str, command: &'static Command<A>, act: Act<A>) -> Tool {
        Tool::new(group, command, &session::GLOBAL, OPTIONS_HINT, act)
    }

    /// A tool that takes only its own flags.
    pub fn standalone<A: Copy>(group: &'static str, command: &'static Command<A>, act: Act<A>) -> Tool {
        Tool::new(group, command, &[], "", act)
    }

    fn new<A: Copy>(
        group: &'static str,
        command: &'static Command<A>,
        persistent: &'static [Flag],
        hint: &'static str,
        act: Act<A>,
    ) -> Tool {
        let children = slice::from_ref(command);
        let root = Command {
            usage: PROGRAM,
            persistent,
            children,
            strict: true,
            usage_code: exit::BAD_ARGS,
            ..Command::NONE
        };
        // cobra's trees live as long as the process.
        let root = Box::leak(Box::new(root));
        let program = Program { root, groups: &[], flags_hint: Some(hint), repeats_usage_errors: false };

        Tool {
            name: command.name(),
            short: command.short,
            group,
            hidden: command.hidden,
            tree: Box::new(Tree { program, act }),
        }
    }

    /// Runs or completes the command line `argv`, which starts with the program's name.
    pub fn run(&self, argv: &[Arg]) -> Outcome {
        self.tree.run(argv)
    }

    /// Prints the help of the command `words`, which start with the tool's name.
    pub fn help(&self, words: &[Arg]) -> Outcome {
        self.tree.help(words)
    }
}

pub fn find<'a>(tools: &'a [Tool], name: &[u8]) -> Option<&'a Tool> {
    tools.iter().find(|tool| tool.name.as_bytes() == name)
}

struct Tree<A: 'static> {
    program: Program<A>,
    act: Act<A>,
}

/// A [`Tree`] with any type of actions.
trait AnyTree {
    fn run(&self, argv: &[Arg]) -> Outcome;
    fn help(&self, words: &[Arg]) -> Outcome;
}

impl<A: Copy> AnyTree for Tree<A> {
    fn run(&self, argv: &[Arg]) -> Outcome {
        cobra::run(&self.program, argv, |run, argv| {
            session::refuse_secrets(&run.flags)?;
            if run.flags.lookup("output").is_some() && run.flags.string("output") == "-" {
                return Err(exit::bad_args("--output takes a path, and cannot write to standard output"));
            }
            (self.act)(run, argv)
        })
    }

    fn help(&self, words: &[Arg]) -> Outcome {
        help::topic(&self.program, words)
    }
}
