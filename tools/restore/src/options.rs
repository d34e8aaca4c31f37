//! The parsed flags of `quorate restore`.
//!
//! A value is validated only by the step that needs it. An unattended run precedes every start of a member, and must not
//! fail on a source or a target that it does not use.

use std::io::{IsTerminal as _, stdin};

use backup::{
    ReplayOptions, StoreAccess,
    flags::{CHAIN, HOSTS, IDENTITY, INSTANCE, TO_REVISION, TO_TIME, UNENCRYPTED},
};
use cobra::{
    exit::{Outcome, bad_args},
    flag::Flags,
};
use follow::flags::WorkDir;
use session::confirm::Confirmation;
use terminal::argument;

/// The flags that only a continuous backup can use.
pub const BACKUP_FLAGS: [&str; 7] = [
    TO_TIME.name,
    TO_REVISION.name,
    CHAIN.name,
    IDENTITY.name,
    UNENCRYPTED.name,
    INSTANCE.name,
    "skip-hash-check",
];

pub struct Options<'a> {
    pub mode: Mode<'a>,
    pub from: &'a [String],
    /// The source in `--use`.
    pub chosen_source: Option<&'a str>,
    pub read: ReadOptions,
    /// The first given flag that needs a continuous backup.
    pub backup_flag: Option<&'static str>,
    pub confirmation: Confirmation,
    /// False if no person is there to choose: with `--yes`, with `--once`, and in a dry run without a terminal.
    pub is_attended: bool,
    pub is_forced: bool,
    /// False if the session has only the default endpoint.
    pub has_endpoints: bool,
    /// The arguments that repeat this restore on another host, quoted, each with a space before it.
    pub repeated_arguments: String,
    /// The connection flags, which the printed commands repeat.
    pub connection: &'a Flags,
}

pub enum Mode<'a> {
    /// Makes this host the first member of a cluster that replaces the old one.
    Replace,
    /// `--copy`.
    Copy,
    /// `--join`.
    Join,
    /// `--once`.
    Unattended(UnattendedOptions<'a>),
}

pub struct UnattendedOptions<'a> {
    /// The file that records that the request is settled.
    pub record: &'a str,
    /// The name of the only host that restores.
    pub on: &'a str,
    pub hosts: &'a [String],
    pub lost: &'a [String],
    pub survivors: &'a [String],
}

/// The options for reading a source, which `backup seed` has too.
pub struct ReadOptions {
    pub work_dir: WorkDir,
    pub access: StoreAccess,
    pub replay: ReplayOptions,
}

impl Options<'_> {
    /// The flags must have passed [`check_mode`], and opening the session must have added the environment to them.
    pub fn parse(flags: &Flags) -> Options<'_> {
        let confirmation = if flags.bool("dry-run") {
            Confirmation::DryRun
        } else if flags.bool("yes") {
            Confirmation::Given
        } else {
            Confirmation::Ask
        };
        // A person may also answer the question through a pipe, as with ssh.
        let has_operator = confirmation == Confirmation::Ask || stdin().is_terminal();

        Options {
            mode: Mode::parse(flags),
            from: flags.strings("from"),
            chosen_source: flags.changed("use").then(|| flags.string("use")),
            read: ReadOptions::parse(flags),
            backup_flag: BACKUP_FLAGS.into_iter().find(|name| flags.changed(name)),
            confirmation,
            is_attended: has_operator && !flags.bool("yes") && !flags.changed("once"),
            is_forced: flags.bool("force"),
            has_endpoints: flags.changed("endpoints") || flags.changed("discovery-srv"),
            repeated_arguments: repeated_arguments(flags),
            connection: flags,
        }
    }

    pub fn is_copy(&self) -> bool {
        matches!(self.mode, Mode::Copy)
    }
}

impl Mode<'_> {
    fn parse(flags: &Flags) -> Mode<'_> {
        if flags.bool("join") {
            Mode::Join
        } else if flags.changed("once") {
            Mode::Unattended(UnattendedOptions {
                record: flags.string("once"),
                on: flags.string("on"),
                hosts: flags.strings(HOSTS.name),
                lost: flags.strings("lost"),
                survivors: flags.strings("survivor"),
            })
        } else if flags.bool("copy") {
            Mode::Copy
        } else {
            Mode::Replace
        }
    }
}

impl ReadOptions {
    pub fn parse(flags: &Flags) -> ReadOptions {
        ReadOptions {
            work_dir: WorkDir::parse(flags),
            access: StoreAccess::parse(flags),
            replay: ReplayOptions::parse(flags),
        }
    }
}

/// Refuses the flags that would have no effect in the chosen mode.
pub fn check_mode(flags: &Flags) -> Outcome {
    let refuse =
        |is_mode: bool, idle: &[&str], complaint: &str| match idle.iter().find(|name| flags.changed(name)) {
            Some(name) if is_mode => Err(bad_args(format!("--{name} {complaint}"))),
            _ => Ok(()),
        };

    let is_once = flags.changed("once");
    refuse(is_once, &["join", "copy", "dry-run", "endpoints"], "cannot be combined with --once")?;
    refuse(!is_once, &["on", HOSTS.name, "lost", "survivor"], "needs --once")?;
    refuse(flags.bool("copy"), &["join", "force", "endpoints"], "cannot be combined with --copy")?;
    refuse(
        flags.bool("join"),
        &[&["from", "use"][..], &BACKUP_FLAGS].concat(),
        "cannot be combined with --join, which takes the data of the cluster at --endpoints",
    )
}

fn repeated_arguments(flags: &Flags) -> String {
    let mut words = String::new();
    for flag in ["from", "identity"] {
        words.extend(flags.strings(flag).iter().map(|value| format!(" --{flag} {}", argument(value))));
    }
    for flag in ["chain", "unencrypted", "instance-credentials", "skip-hash-check", "force"] {
        if flags.changed(flag) {
            words += &format!(" --{flag}={}", argument(flags.text(flag)));
        }
    }
    words
}
