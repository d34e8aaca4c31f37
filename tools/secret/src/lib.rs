//! `quorate secret`: makes a cluster's secret, and issues certificates from it. It opens no connection.

mod issue;
mod staged;

use cobra::{
    exit::{self, Failure, Outcome, write_line},
    flag::{Flag, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use staged::Staged;
use std::path::Path;
use terminal::argument;
use tls::secret::Keyring;

#[derive(Clone, Copy, Debug)]
pub enum Action {
    New,
    Issue,
}

pub static COMMAND: Command<Action> = Command {
    usage: "secret <subcommand>",
    short: "Creates a cluster's TLS secret, and issues certificates from it",
    children: &[NEW, ISSUE],
    strict: true,
    ..Command::NONE
};

const NEW: Command<Action> = Command {
    usage: "new --output FILE",
    short: "Creates a secret for the members' --quorate-secret-file",
    flags: &[Flag::string("output", "", "the file to create (required)").required()],
    action: Some(Action::New),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

const ISSUE: Command<Action> = Command {
    usage: "issue --secret-file FILE --output DIR [options]",
    short: "Writes ca.crt, tls.crt and tls.key for a client or a Go member",
    long: "Writes ca.crt, tls.crt and tls.key for a client or a Go member. The file's first secret signs, and ca.crt trusts\n\
           all of its secrets. To renew the files, run the same command again.\n",
    example: "  quorate secret issue --secret-file secret --user app --output app-tls\n  \
              quorate secret issue --secret-file secret --member 10.0.0.3,c.example --output c-tls",
    flags: &[
        Flag::string(
            "secret-file",
            "",
            "the cluster's secret (default: $ETCDCTL_SECRET_FILE, or that of this host's member)",
        ),
        Flag::string("output", "", "the directory for the files (required)").required(),
        Flag::string(
            "user",
            "",
            "the user as which the client acts (default: none, as the JSON gateway needs)",
        ),
        Flag::new(
            "member",
            Kind::Strings,
            "",
            "issue for both ports of a Go member with these names and addresses",
        ),
        Flag::new("days", Kind::Int, "365", "days until the certificate expires"),
    ],
    action: Some(Action::Issue),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

/// # Errors
/// A flag or the secret is invalid, or a file cannot be written.
pub fn run(run: Invocation<Action>, _argv: &[Arg]) -> Outcome {
    let output = run.flags.string("output");
    if ["", "-"].contains(&output) {
        return Err(Failure::new(exit::BAD_ARGS, "--output needs a path"));
    }

    match run.path.command().action {
        Some(Action::New) => create(output),
        Some(Action::Issue) => issue::run(issue::Args::parse(&run.flags)?),
        None => unreachable!("only runnable commands are run"),
    }
}

fn create(output: &str) -> Outcome {
    let path = Path::new(output);
    let shown = argument(output);
    if path.symlink_metadata().is_ok() {
        let text = format!("{shown} exists, and a cluster may depend on it; choose another --output");
        return Err(Failure::new(exit::BAD_ARGS, text));
    }

    let text = tls::secret::generate().map_err(exit::with(exit::ERROR))? + "\n";
    Staged::write(path, &text, staged::PRIVATE)?.publish()?;

    let secrets = Keyring::open(path).map_err(exit::with(exit::ERROR))?.secrets();
    write_line(&format!(
        "Wrote a secret with the fingerprint {} to {shown}. It grants root's access, so keep it private.\n\
         For a new cluster, copy it to every member's host, and start each member with --quorate-secret-file {shown}\n\
         To rotate the secret of a running cluster, follow docs/secret.md#rotate-the-secret instead.",
        secrets.signer().fingerprint
    ))
}
