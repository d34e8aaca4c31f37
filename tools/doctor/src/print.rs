//! Writes a report as text. Every line that may hold a server's words is escaped here.

use terminal::{Align, Colour, Columns, Palette, counted, line, name};

use crate::{
    comparison::KeyComparison,
    report::{MemberRow, Report, Severity, Step},
};

fn step(step: &Step, palette: Palette) -> String {
    match step {
        Step::Run { command } => format!("    $ {}\n", palette.paint(Colour::Bold, &line(command))),
        // The heading of the steps that follow.
        Step::Note { text, .. } if text.ends_with(':') => {
            format!("    {}\n", palette.paint(Colour::Bold, &line(text)))
        }
        step => format!("    {}\n", line(step.text())),
    }
}

fn row(member: &MemberRow) -> [String; 4] {
    let known = |text: &Option<String>| text.as_ref().map_or("-".into(), name);
    let program = member.program.map(|program| format!("{program} ")).unwrap_or_default();
    let label = if member.name.is_empty() { &member.id } else { &member.name };
    // Scripts may read the words of a row by their position, so both versions are one word, as in the image's tag.
    let own =
        member.quorate_version.as_ref().map(|own| format!("-quorate.{}", name(own))).unwrap_or_default();
    [name(label), member.role.into(), program + &known(&member.version) + &own, known(&member.endpoint)]
}

pub fn text(report: &Report, palette: Palette) -> String {
    let mut out = String::new();
    for finding in &report.findings {
        let severity = match finding.severity {
            Severity::Critical => palette.paint(Colour::Red, "critical"),
            Severity::Warning => palette.paint(Colour::Yellow, "warning"),
        };
        out += &format!("{severity} {}: {}\n", finding.id, line(&finding.message));
        out.extend(
            finding.keys.iter().flat_map(KeyComparison::lines).map(|it| format!("    {}\n", line(it))),
        );
        out.extend(finding.fix.iter().map(|it| step(it, palette)));
        out.push('\n');
    }

    if !report.members.is_empty() {
        let headings = ["MEMBER", "ROLE", "RUNS", "ANSWERED AT"].map(|text| (text, Align::Left));
        out += &(Columns { headings, rows: report.members.iter().map(row).collect() }.draw(palette) + "\n");
    }

    // The caller has asked for the backup's check, so its result shows beside other findings too.
    let passed = report.passed.iter().filter(|it| report.findings.is_empty() || it.check == "backup");
    out.extend(passed.map(|it| format!("passed: {}\n", line(&it.message))));
    out.extend(report.notes.iter().map(|note| format!("note {}: {}\n", note.id, line(&note.message))));
    for gap in &report.unchecked {
        let whose =
            if gap.members.is_empty() { String::new() } else { format!(" ({})", gap.members.join(", ")) };
        out +=
            &palette.paint(Colour::Dim, &line(format!("not checked: {}{whose}: {}", gap.check, gap.reason)));
        out.push('\n');
    }

    out += &match report.findings.len() {
        0 => palette.paint(Colour::Green, "No findings."),
        count => counted(count as u64, "finding") + ".",
    };
    if !report.members.is_empty() {
        let answered = report.members.iter().filter(|member| member.endpoint.is_some()).count();
        out += &format!(" {answered} of {} answered", counted(report.members.len() as u64, "member"));
        let leader = report.members.iter().find(|member| member.role == "leader");
        out += &leader.map_or(".".into(), |leader| format!("; {} leads.", name(&leader.name)));
    }
    out.push('\n');

    if let Some(migration) = &report.migration {
        out += &format!("\n{} {}\n", palette.paint(Colour::Bold, "migration:"), line(&migration.summary));
        out.extend(migration.next.iter().map(|it| step(it, palette)));
    }
    out
}
