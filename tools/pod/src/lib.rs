//! `quorate pod`: the steps of the Helm chart that would otherwise need `kubectl` or `tar` in the image.

mod api;
mod founding;
mod receive;

use std::time::Duration;

use cobra::{
    exit::Outcome,
    flag::{Flag, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};

#[derive(Clone, Copy, Debug)]
pub enum Action {
    EndFounding,
    Receive,
}

const END_FOUNDING: Command<Action> = Command {
    usage: "end-founding --stateful-set NAME --config-map NAME",
    short: "Forbids a second bootstrap, once the cluster is running",
    long: "Waits until the StatefulSet has ready pods, and then sets ETCD_QUORATE_FOUNDING to false in the ConfigMap.\n\
           The pod's service account must be allowed to get the StatefulSet, and to patch the ConfigMap.\n",
    flags: &[
        Flag::string("stateful-set", "", "the members' StatefulSet, in this pod's namespace").required(),
        Flag::string("config-map", "", "a ConfigMap from which the members take variables").required(),
        Flag::new("ready", Kind::Uint, "1", "the cluster counts as running once this many pods are ready"),
        Flag::string("deployment", "", "this pod's Deployment, which the command scales to 0 at the end"),
    ],
    action: Some(Action::EndFounding),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

const RECEIVE: Command<Action> = Command {
    usage: "receive --output FILE",
    short: "Stores a snapshot from the standard input",
    long: "Stores a snapshot or a database from the standard input. The file appears only if it is whole and intact.\n",
    example: "  kubectl exec -i my-etcd-2 -- quorate pod receive --output /bitnami/etcd/snapshot.db <snapshot.db",
    flags: &[Flag::string("output", "", "the file to write; it must not exist").short('o').required()],
    action: Some(Action::Receive),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

pub static COMMAND: Command<Action> = Command {
    usage: "pod <subcommand>",
    short: "Does the Helm chart's work inside a pod",
    children: &[END_FOUNDING, RECEIVE],
    hidden: true,
    ..Command::NONE
};

/// # Errors
/// The command fails.
pub fn run(run: Invocation<Action>, _argv: &[Arg]) -> Outcome {
    let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
    // Neither command leaves anything behind, so a signal ends it at once.
    follow::run_blocking(Duration::ZERO, move |_| match action {
        Action::EndFounding => founding::end(&founding::Args::parse(&run.flags)),
        Action::Receive => receive::run(run.flags.string("output")),
    })
}
