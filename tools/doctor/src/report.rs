//! The result of the checks. Its JSON is a promise to scripts.

use serde::Serialize;

use crate::{
    comparison::KeyComparison,
    survey::{Member, Survey},
};

#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// In hexadecimal.
    pub cluster_id: Option<String>,
    pub members: Vec<MemberRow>,
    /// The worst first; within one severity, a cause before its symptoms.
    pub findings: Vec<Finding>,
    /// Troubles that are over, and findings that the caller has accepted. They leave the exit code alone.
    pub notes: Vec<Finding>,
    pub passed: Vec<Passed>,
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
    /// The version of etcd that the member reports.
    pub version: Option<String>,
    pub quorate_version: Option<String>,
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
    /// Never changes. `reference.rs` explains each one.
    pub id: &'static str,
    pub severity: Severity,
    /// Empty if the finding concerns the whole cluster.
    pub members: Vec<String>,
    pub message: String,
    pub figure: Option<f64>,
    pub unit: Option<&'static str>,
    /// The keys in which the members differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeyComparison>,
    /// In this order.
    pub fix: Vec<Step>,
    /// True for a certificate that has missed its renewal. Such a finding stays even if the caller accepts its ID.
    #[serde(skip)]
    pub is_overdue: bool,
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
        /// A command with which the text ends, and which is to be run only if the advice applies.
        #[serde(skip_serializing_if = "String::is_empty")]
        command: String,
    },
}

/// A check whose facts prove that something works.
#[derive(Clone, Debug, Serialize)]
pub struct Passed {
    pub check: &'static str,
    pub message: String,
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

pub(crate) fn names<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    labels(members).join(", ")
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

    fn is_pasteable(&self) -> bool {
        matches!(self, Step::Run { .. })
    }

    pub(crate) fn note(text: impl Into<String>) -> Step {
        Step::Note { text: text.into(), command: String::new() }
    }

    pub(crate) fn offer(advice: &str, command: &str) -> Step {
        Step::Note { text: format!("{advice} {command}"), command: command.into() }
    }

    /// Puts a condition before a command, which is then no longer safe to paste.
    pub(crate) fn only(self, condition: &str) -> Step {
        let (_, command) = self.parts();
        Step::Note { text: format!("{condition} {}", self.text()), command }
    }

    /// Splits the text into a sentence and a command. Either may be empty.
    #[must_use]
    pub fn parts(&self) -> (String, String) {
        let mut text = self.text();
        let command = text.split_off(match self {
            Step::Run { .. } => 0,
            Step::Note { command, .. } => text.len() - command.len(),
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
        Finding {
            id,
            severity,
            members: Vec::new(),
            message,
            figure: None,
            unit: None,
            keys: None,
            fix: Vec::new(),
            is_overdue: false,
        }
    }

    pub(crate) fn about<'a>(self, members: impl IntoIterator<Item = &'a Member>) -> Finding {
        Finding { members: labels(members), ..self }
    }

    pub(crate) fn figure(self, figure: f64, unit: &'static str) -> Finding {
        Finding { figure: Some(figure), unit: Some(unit), ..self }
    }

    /// A command after any other kind of step waits for that step, and so gets a condition.
    pub(crate) fn fix(mut self, steps: impl IntoIterator<Item = Step>) -> Finding {
        for step in steps {
            let must_wait = step.is_pasteable() && !self.fix.iter().all(Step::is_pasteable);
            self.fix.push(if must_wait { step.only("Then:") } else { step });
        }
        self
    }
}

impl Report {
    pub(crate) fn of(survey: &Survey) -> Report {
        let leader = survey.leader_id();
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
            quorate_version: member
                .reading()
                .and_then(|reading| reading.quorate_version())
                .map(str::to_owned),
        };

        let members = survey.members.iter().map(row).collect();
        Report { cluster_id: survey.cluster_id.map(notation::hex), members, ..Report::default() }
    }

    /// Inserts a finding after all that are as bad.
    pub(crate) fn add(&mut self, finding: Finding) {
        let at = self.findings.partition_point(|other| other.severity >= finding.severity);
        self.findings.insert(at, finding);
    }

    /// Adds a finding if its trouble `is_present`, and otherwise a note without a fix.
    pub(crate) fn add_if(&mut self, is_present: bool, finding: Finding) {
        if is_present { self.add(finding) } else { self.notes.push(Finding { fix: Vec::new(), ..finding }) }
    }

    /// Turns the findings with these IDs into notes.
    pub fn accept(&mut self, ids: &[String]) {
        for finding in std::mem::take(&mut self.findings) {
            self.add_if(finding.is_overdue || ids.iter().all(|id| id != finding.id), finding);
        }
    }

    pub(crate) fn pass(&mut self, check: &'static str, message: String) {
        self.passed.push(Passed { check, message });
    }

    #[must_use]
    pub fn has(&self, ids: &[&str]) -> bool {
        self.findings.iter().any(|finding| ids.contains(&finding.id))
    }

    /// True if a finding with one of these IDs names the member.
    #[must_use]
    pub fn names(&self, ids: &[&str], member: &Member) -> bool {
        self.findings
            .iter()
            .any(|finding| ids.contains(&finding.id) && finding.members.contains(&member.label()))
    }

    /// Records a check that lacked its facts. Members with the same reason share one entry.
    pub(crate) fn skip(&mut self, check: &'static str, member: Option<&Member>, reason: impl Into<String>) {
        let reason = reason.into();
        let members = labels(member);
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

#[cfg(test)]
mod tests;
