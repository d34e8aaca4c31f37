//! Starts a member through the production decision. A simulated start takes no time, so its answers are gathered beforehand.

use crate::boot::{self, Boot};
use data_dir::DataDir;
use member::Fault;
use start::{Identity, Next, Options, Question, Refusal, Start, Started};
use std::{fmt, io};

#[derive(Debug)]
pub enum StartError {
    Refused(Box<Refusal>),
    Fault(Fault),
    /// The start would block on this question.
    Waits(Question),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartError::Refused(refusal) => refusal.fmt(f),
            StartError::Fault(fault) => fault.fmt(f),
            StartError::Waits(question) => write!(f, "it waits for the answer to {question:?}"),
        }
    }
}

impl From<start::Error> for StartError {
    fn from(error: start::Error) -> StartError {
        match error {
            start::Error::Refused(refusal) => StartError::Refused(refusal),
            start::Error::Fault(fault) => StartError::Fault(fault),
        }
    }
}

impl From<Fault> for StartError {
    fn from(fault: Fault) -> StartError {
        StartError::Fault(fault)
    }
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> StartError {
        StartError::Fault(error.into())
    }
}

pub fn run(dir: &DataDir, boot: &Boot, unix_ms: u64) -> Result<Started, StartError> {
    let options = Options { bolt: boot::bolt_options(), state: boot::state_options(), unix_ms };
    let mut start = Start::new(dir.clone(), boot.flags(), options);
    *start.answers() =
        start::Answers { other_data: Some(None), go_versions: Some(Vec::new()), ..boot.answers.clone() };
    // A start repeats its question until a peer knows the answer.
    start.answers().identity.take_if(|identity| matches!(identity, Identity::Silent));

    loop {
        match start.advance()? {
            Next::Ask(question) => return Err(StartError::Waits(question)),
            Next::Open(opening) if let Some(started) = start.open(&opening)? => return Ok(started),
            Next::Open(_) => {}
        }
    }
}
