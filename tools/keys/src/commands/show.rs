//! `quorate show`. Standard output has only the value, so that it can be piped.

use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line, write_out},
    format::WRITE_OUT,
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use serde_json::Value as Json;
use terminal::{Raw, json};

use super::setup::{HIDDEN_NOTE, Keyed, REV, SHOW_MANAGED, SHOW_SECRETS, connect, not_negative, reveal};
use crate::{
    error::Error,
    show::show,
    value::{Reveal, Value},
};

pub static COMMAND: Command<()> = Command {
    usage: "show KEY [options]",
    short: "Prints a key's value, and a Kubernetes object as YAML",
    long: "Prints a key's value, and a Kubernetes object as YAML. Characters that are not printable are escaped.\n\
           -w yaml also converts any other JSON. For the stored bytes, use etcdctl get.\n",
    example: "  quorate show /registry/configmaps/default/settings",
    flags: &[REV, SHOW_SECRETS, SHOW_MANAGED],
    action: Some(()),
    positional: Positional::Exactly(1),
    ..Command::NONE
};

struct Args<'a> {
    key: &'a [u8],
    /// 0 selects the current revision.
    revision: i64,
    reveal: Reveal,
}

impl<'a> Args<'a> {
    fn parse(run: &'a Invocation<()>) -> Result<Args<'a>, Failure> {
        let revision = not_negative(&run.flags, REV.name)?;
        Ok(Args { key: &run.args[0], revision, reveal: reveal(&run.flags) })
    }
}

/// # Errors
/// The key cannot be read.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    session::block_on(async {
        // The session knows only etcdctl's formats, and YAML is not among them.
        let wants_yaml = run.flags.string(WRITE_OUT.name) == "yaml";
        if wants_yaml {
            run.flags.set(&WRITE_OUT, "simple").expect("any text is a string");
        }
        let session = local::open(&mut run, local::Reach::Cluster)?;
        let wants_json = session.wants_json()?;
        let Args { key, revision, reveal } = Args::parse(&run)?;

        let cluster = connect(&session, &run.flags).await?;
        let mut version = show(&cluster, key, revision, reveal).await.map_err(explain)?;
        if wants_json {
            return write_line(&json(&Keyed { key: Raw(key.to_vec()), result: version }));
        }

        if wants_yaml
            && let Value::Text { text } = &mut version.value
            && let Ok(parsed @ (Json::Object(_) | Json::Array(_))) = serde_json::from_str(text)
            && !kube::alters_numbers(text)
        {
            *text = kube::yaml(&parsed);
        }

        let text: String = version.value.lines().into_iter().map(|line| line + "\n").collect();
        write_out(text.as_bytes())?;
        if version.value.is_hidden() {
            complain!("{HIDDEN_NOTE}");
        }
        Ok(())
    })
}

fn explain(error: Error) -> Failure {
    let advice = match error {
        Error::NotFound { .. } => {
            "\"quorate history\" shows whether it was deleted, and \"quorate ls\" lists keys"
        }
        Error::Compacted(_) => "\"quorate history\" shows the versions that are left",
        _ => return error.into(),
    };
    Failure::new(exit::ERROR, format!("{error}; {advice}"))
}
