//! The top level of `quorate`: the list of tools, the error for an unknown one, and the commands about the program
//! itself.

use cobra::{
    completion,
    exit::{self, Outcome, write_line, write_out},
    flag::Flag,
    help,
    parse::Arg,
    spec::{Command, Positional, Program},
};
use config::{
    flags::{self, table::Group},
    version,
};

use crate::{
    table::{GROUPS, OTHER},
    tool::{self, OPTIONS_HINT, PROGRAM, Tool},
};

#[derive(Debug, Clone, Copy)]
enum Action {
    Completion,
    Help,
    MemberFlags,
    Options,
    Version,
}

const DESCRIPTION: &str = "\
Quorate's tools and its etcd server, in one binary.

With flags alone, or with no argument, quorate starts a member, as etcd does.
Use \"quorate member-flags\" for a list of a member's flags.

A tool that connects to a cluster takes etcdctl's flags and ETCDCTL_* variables.
On a member's host, /etc/default/etcd and /etc/default/quorate-backup fill what these leave out.
To read and write keys, and for etcd's other commands, use etcdctl and etcdutl.

Messages cite the manual as docs/PAGE.md. The Debian package has it in /usr/share/doc/quorate/docs;
the tarball and the sources have it in docs. Begin with README.md there.";

const EXAMPLES: &str = "  quorate demo\n  quorate --name a --data-dir /var/lib/etcd\n  quorate member stoppable --endpoints 10.0.0.1:2379";

const fn without_arguments(usage: &'static str, short: &'static str, action: Action) -> Command<Action> {
    let positional = Positional::Exactly(0);
    Command { usage, short, group: OTHER, action: Some(action), positional, ..Command::NONE }
}

const COMMANDS: [Command<Action>; 5] = [
    Command {
        long: "Prints a script that completes quorate's tools and flags.\n\nLoad it into a running shell:\n\n  \
               bash:  source <(quorate completion bash)\n  zsh:   source <(quorate completion zsh)\n  \
               fish:  quorate completion fish | source\n",
        group: OTHER,
        ..completion::command(Action::Completion)
    },
    Command {
        positional: Positional::Any,
        ..without_arguments("help [command]", "Prints the help of a tool or command", Action::Help)
    },
    without_arguments("member-flags", "Lists the flags that start a member", Action::MemberFlags),
    without_arguments("options", "Lists the flags that connect a tool to a cluster", Action::Options),
    without_arguments("version", "Prints the version", Action::Version),
];

/// True if `word` names one of the commands about the program itself.
pub fn has_command(word: &[u8]) -> bool {
    COMMANDS.iter().any(|command| command.name().as_bytes() == word)
}

/// Runs or completes a command line that names none of `tools`.
pub fn run(tools: &[Tool], argv: &[Arg]) -> Outcome {
    let program = program(tools);
    cobra::run(&program, argv, |run, _| {
        let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
        match action {
            Action::Completion => completion::script(&program, &run.args[0]),
            Action::Help => match run.args.first().and_then(|name| tool::find(tools, name)) {
                Some(tool) => tool.help(&run.args),
                None => help::topic(&program, &run.args),
            },
            Action::MemberFlags => write_out(flags::help::listing().as_bytes()),
            Action::Options => session::options("any tool that connects to a cluster"),
            Action::Version => write_line(&format!(
                "quorate version: {}\netcd version: {}\nGit SHA: {}",
                version::OWN,
                state::version::SERVER,
                version::commit()
            )),
        }
    })
}

/// Builds the tree, in which a tool is only a name and a description.
fn program(tools: &[Tool]) -> Program<Action> {
    let listed = |tool: &Tool| Command {
        usage: tool.name,
        short: tool.short,
        group: tool.group,
        hidden: tool.hidden,
        ..Command::NONE
    };
    let root = Command {
        usage: PROGRAM,
        long: DESCRIPTION,
        example: EXAMPLES,
        flags: member_flags().leak(),
        persistent: &session::GLOBAL,
        children: tools.iter().map(listed).chain(COMMANDS).collect::<Vec<_>>().leak(),
        strict: true,
        usage_code: exit::BAD_ARGS,
        ..Command::NONE
    };

    // cobra's trees live as long as the process.
    let root = Box::leak(Box::new(root));
    Program { root, groups: &GROUPS, flags_hint: Some(OPTIONS_HINT), repeats_usage_errors: false }
}

/// Returns the flags in a member's help that are no connection flags, for completion.
fn member_flags() -> Vec<Flag> {
    flags::table::flags()
        .filter(|row| {
            Group::LISTED.contains(&row.group) && session::GLOBAL.iter().all(|flag| flag.name != row.name)
        })
        .map(|row| {
            if row.kind.is_bool() {
                Flag::bool(row.name, row.help)
            } else {
                Flag::string(row.name, "", row.help)
            }
        })
        .collect()
}
