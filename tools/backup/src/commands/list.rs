//! `backup list`: the spans of time that can be restored, the gaps between them, and the chains.

use std::cmp::Ordering;

use cobra::{
    complain,
    exit::{Outcome, write_line, write_out},
    format::Format,
    table::Table,
};
use notation::si_size;
use serde::Serialize;

use super::options::StoreOptions;
use crate::{
    catalog::Span,
    inventory::{ChainSummary, Inventory},
    moment::show,
};

#[derive(Serialize)]
struct Listing {
    spans: Vec<Period>,
    gaps: Vec<Period>,
    chains: Vec<ChainRow>,
}

#[derive(Serialize)]
struct Period {
    from: String,
    until: String,
    first_revision: i64,
    last_revision: i64,
}

#[derive(Serialize)]
struct ChainRow {
    name: String,
    /// `restorable`, `unfinished` or `damaged`.
    state: &'static str,
    /// The part that can be restored.
    #[serde(flatten)]
    period: Option<Period>,
    stored_bytes: u64,
    verified: Option<String>,
    problem: Option<String>,
    /// 1 is the history that was written last.
    history: Option<usize>,
    /// Why no writer deletes the chain; `None` if it expires.
    kept: Option<&'static str>,
}

pub fn run(store: &StoreOptions<'_>, format: Format) -> Outcome {
    if !matches!(format, Format::Simple | Format::Table | Format::Json) {
        return Err(format.unsupported());
    }

    let Inventory { spans, gaps, chains, later_format, .. } = store.open()?.inventory()?;
    if let Some(later) = later_format {
        complain!("{later:?} has a newer format. Use a newer quorate to list it.");
    }

    let rows: Vec<ChainRow> = chains.iter().map(row).collect();
    if format == Format::Json {
        let spans = spans.iter().map(period).collect();
        let gaps = gaps.iter().map(period).collect();
        return write_line(
            &serde_json::to_string(&Listing { spans, gaps, chains: rows })
                .expect("it has only text and numbers"),
        );
    }

    if chains.is_empty() {
        return write_line(
            "The backup location holds no backup. --from must be the same URL as the backup agent's --to.",
        );
    }

    let mut times: Vec<_> =
        spans.iter().map(|span| ("restorable", span)).chain(gaps.iter().map(|gap| ("GAP", gap))).collect();
    times.sort_by_key(|(_, span)| (span.from, span.until));
    let time_row = |(state, span): (&str, &Span)| {
        let revisions = match span.first_revision.cmp(&span.last_revision) {
            Ordering::Equal if state == "GAP" => "its revisions can be restored".to_owned(),
            Ordering::Greater => {
                format!(
                    "fell from {} to {}, because of a restore or another cluster",
                    span.first_revision, span.last_revision
                )
            }
            _ => format!("{} to {}", span.first_revision, span.last_revision),
        };
        vec![state.to_owned(), show(span.from), show(span.until), revisions]
    };
    let times = Table {
        headings: vec!["time", "from", "until", "revisions"],
        rows: times.into_iter().map(time_row).collect(),
    };

    let mut problems: Vec<String> =
        rows.iter().filter_map(|row| Some(format!("{}\n", row.problem.as_ref()?))).collect();
    if rows.iter().any(|row| row.history > Some(1)) {
        problems.push("The backup location holds several timelines. Timeline 1 was written last, but another one may have your data. To delete a \
                       timeline, use `quorate backup expire --history CHAIN`.\n".into());
    }

    let chains = Table {
        headings: vec!["chain", "state", "revisions", "stored", "verified", "timeline", "always kept"],
        rows: rows.iter().map(cells).collect(),
    };
    write_out((times.draw() + &chains.draw() + &problems.concat()).as_bytes())
}

fn period(span: &Span) -> Period {
    let Span { first_revision, last_revision, .. } = *span;
    Period { from: show(span.from), until: show(span.until), first_revision, last_revision }
}

fn row(chain: &ChainSummary) -> ChainRow {
    let ChainSummary { name, state, stored_bytes, problem, history, is_last, .. } = chain.clone();
    let kept =
        if is_last { Some("last of its history") } else { (history > Some(1)).then_some("other history") };
    let period = chain.span.as_ref().map(period);
    let verified = chain.verified.map(show);
    ChainRow { name, state, period, stored_bytes, verified, problem, history, kept }
}

fn cells(row: &ChainRow) -> Vec<String> {
    let revisions =
        row.period.as_ref().map(|period| format!("{} to {}", period.first_revision, period.last_revision));
    let verified = row.verified.clone().unwrap_or_else(|| "never".into());
    vec![
        row.name.clone(),
        row.state.into(),
        revisions.unwrap_or_default(),
        si_size(row.stored_bytes),
        verified,
        row.history.map(|number| number.to_string()).unwrap_or_default(),
        // The JSON's values say "history", and scripts may match them.
        row.kept.unwrap_or_default().replace("history", "timeline"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable() {
        let listing = Listing {
            spans: vec![],
            gaps: vec![],
            chains: vec![ChainRow {
                name: "n".into(),
                state: "s",
                period: Some(Period {
                    from: "f".into(),
                    until: "u".into(),
                    first_revision: 1,
                    last_revision: 2,
                }),
                stored_bytes: 3,
                verified: Some("v".into()),
                problem: Some("p".into()),
                history: Some(4),
                kept: Some("k"),
            }],
        };

        let json = serde_json::json!({
            "spans": [], "gaps": [], "chains": [{"name": "n", "state": "s", "from": "f", "until": "u",
            "first_revision": 1, "last_revision": 2, "stored_bytes": 3, "verified": "v", "problem": "p",
            "history": 4, "kept": "k"}]
        });
        assert_eq!(serde_json::to_value(listing).unwrap(), json);
    }
}
