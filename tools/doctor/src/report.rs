//! The result of the checks. Its JSON is a promise to scripts.

use serde::Serialize;

use crate::survey::{Member, Survey};

#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// In hexadecimal.
    pub cluster_id: Option<String>,
    pub members: Vec<MemberRow>,
    /// The worst first; within one severity, a cause before its symptoms.
    pub findings: Vec<Finding>,
    pub unchecked: Vec<Unchecked>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<Migration>,
}

#[derive(Clone, Debug, Serialize)]
pub struct MemberRow {
    /// In hexadecimal.
    pub id: String,
    pub name: String,
    /// `leader`, `voter` or `learner`.
    pub role: &'static str,
    /// The endpoint at which the member answered.
    pub endpoint: Option<String>,
    /// `quorate` or `go`.
    pub program: Option<&'static str>,
    pub version: Option<String>,
}

/// The value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Warning = 1,
    Critical = 2,
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// Never changes. `docs/doctor.md` lists all.
    pub id: &'static str,
    pub severity: Severity,
    /// Empty if the finding concerns the whole cluster.
    pub members: Vec<String>,
    pub message: String,
    pub figure: Option<f64>,
    pub unit: Option<&'static str>,
    /// In this order.
    pub fix: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub enum Step {
    /// A command for a shell on the caller's host.
    Run { command: String },
    /// Start the member on its host, with its usual settings.
    Start { member: String },
    /// Restart the members one at a time, with these flags set.
    Restart { members: Vec<String>, flags: Vec<String> },
    /// Work that no command does, or advice.
    Note {
        text: String,
        /// The length of a command at the end of the text, which is to be run only if the advice applies.
        #[serde(skip)]
        command_bytes: usize,
    },
}

/// A check that lacked its facts.
#[derive(Clone, Debug, Serialize)]
pub struct Unchecked {
    pub check: &'static str,
    pub members: Vec<String>,
    pub reason: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct Migration {
    pub stage: Stage,
    /// The member that the next step changes.
    pub member: Option<String>,
    pub summary: String,
    pub next: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// A finding must be fixed first.
    Blocked,
    /// A member's settings suit Quorate.
    Ready,
    /// A Go member is next.
    Replace,
    /// All members run Quorate, and some still hold the cluster version down.
    Finish,
    Done,
}

impl Severity {
    pub(crate) fn critical_if(is_critical: bool) -> Severity {
        if is_critical { Severity::Critical } else { Severity::Warning }
    }
}

pub(crate) fn labels<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<String> {
    members.into_iter().map(Member::label).collect()
}

impl Step {
    /// The command, or a sentence.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Step::Run { command: text } | Step::Note { text, .. } => text.clone(),
            Step::Start { member } => format!("Start {member} on its host, with its usual settings."),
            Step::Restart { members, flags } => {
                let pace = if members.len() > 1 { " one at a time" } else { "" };
                let end = if flags.is_empty() { ".".into() } else { format!(" with {}", flags.join(" ")) };
                format!("Restart {}{pace}{end}", members.join(", "))
            }
        }
    }

    pub(crate) fn note(text: impl Into<String>) -> Step {
        Step::Note { text: text.into(), command_bytes: 0 }
    }

    pub(crate) fn offer(advice: &str, command: &str) -> Step {
        Step::Note { text: format!("{advice} {command}"), command_bytes: command.len() }
    }

    /// Splits the text into a sentence and a command. Either may be empty.
    #[must_use]
    pub fn parts(&self) -> (String, String) {
        let mut text = self.text();
        let command = text.split_off(match self {
            Step::Run { .. } => 0,
            Step::Note { command_bytes, .. } => text.len() - command_bytes,
            _ => text.len(),
        });
        (text, command)
    }

    /// Puts the leader last, so that the leadership changes only once.
    pub(crate) fn restart<'a>(members: impl IntoIterator<Item = &'a Member>, flags: Vec<String>) -> Step {
        let mut members: Vec<&Member> = members.into_iter().collect();
        members.sort_by_key(|member| member.is_leader());
        Step::Restart { members: labels(members), flags }
    }
}

impl Finding {
    pub(crate) fn new(id: &'static str, severity: Severity, message: impl Into<String>) -> Finding {
        let message = message.into();
        Finding { id, severity, members: Vec::new(), message, figure: None, unit: None, fix: Vec::new() }
    }

    pub(crate) fn about<'a>(self, members: impl IntoIterator<Item = &'a Member>) -> Finding {
        Finding { members: labels(members), ..self }
    }

    pub(crate) fn figure(self, figure: f64, unit: &'static str) -> Finding {
        Finding { figure: Some(figure), unit: Some(unit), ..self }
    }

    pub(crate) fn fix(mut self, steps: impl IntoIterator<Item = Step>) -> Finding {
        self.fix.extend(steps);
        self
    }
}

impl Report {
    pub(crate) fn of(survey: &Survey) -> Report {
        let followed = survey
            .answering()
            .filter_map(|(_, it)| it.last.status.as_ref().ok())
            .map(|it| it.leader)
            .find(|id| *id != 0);
        let leader = survey.leader().map(|leader| leader.id).or(followed);
        let row = |member: &Member| MemberRow {
            id: notation::hex(member.id),
            name: member.name.clone(),
            role: match leader {
                Some(id) if id == member.id => "leader",
                _ if member.is_learner => "learner",
                _ => "voter",
            },
            endpoint: member.answer.as_ref().map(|answer| answer.endpoint.clone()),
            program: member.is_quorate().map(|is_quorate| if is_quorate { "quorate" } else { "go" }),
            version: member.reading().and_then(|reading| reading.version()).map(str::to_owned),
        };
        let members = survey.members.iter().map(row).collect();
        Report { cluster_id: survey.cluster_id.map(notation::hex), members, ..Report::default() }
    }

    /// Inserts a finding after all that are as bad.
    pub(crate) fn add(&mut self, finding: Finding) {
        let at = self.findings.partition_point(|other| other.severity >= finding.severity);
        self.findings.insert(at, finding);
    }

    /// Records a check that lacked its facts. Members with the same reason share one entry.
    pub(crate) fn skip(&mut self, check: &'static str, member: Option<&Member>, reason: impl Into<String>) {
        let (reason, members) = (reason.into(), labels(member));
        match self.unchecked.iter_mut().find(|known| known.check == check && known.reason == reason) {
            Some(known) => known.members.extend(members),
            None => self.unchecked.push(Unchecked { check, members, reason }),
        }
    }

    #[must_use]
    pub fn worst(&self) -> Option<Severity> {
        self.findings.first().map(|finding| finding.severity)
    }
}
