//! `backup list`: the spans of time that can be restored, the gaps between them, and the chains.

use cobra::{
    complain,
    exit::{Outcome, write_line, write_out},
    format::Format,
    table::Table,
};
use serde::Serialize;

use super::options::StoreOptions;
use crate::{
    catalog::Span,
    inventory::{self, ChainSummary},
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

    let inventory = store.open()?.inventory()?;
    if let Some(omission) = inventory.omission() {
        complain!("{omission}");
    }

    if format == Format::Json {
        let spans = inventory.spans.iter().map(period).collect();
        let gaps = inventory.gaps.iter().map(period).collect();
        let chains = inventory.chains.iter().map(row).collect();
        return write_line(
            &serde_json::to_string(&Listing { spans, gaps, chains }).expect("it has only text and numbers"),
        );
    }

    if inventory.chains.is_empty() {
        return write_line(
            "The backup location holds no backup. --from must be the same URL as the backup agent's --to.",
        );
    }

    let time_row = |inventory::Period { span, state, revisions }| {
        vec![state.to_owned(), show(span.from), show(span.until), revisions]
    };
    let times = Table {
        headings: vec!["time", "from", "until", "revisions"],
        rows: inventory.periods().into_iter().map(time_row).collect(),
    };
    let chains = Table {
        headings: vec!["chain", "state", "revisions", "stored", "verified", "timeline", "always kept"],
        rows: inventory.chains.iter().map(|chain| chain.cells(show).into()).collect(),
    };
    let warnings: String = inventory.warnings().into_iter().map(|warning| warning + "\n").collect();
    write_out((times.draw() + &chains.draw() + &warnings).as_bytes())
}

fn period(span: &Span) -> Period {
    let Span { first_revision, last_revision, .. } = *span;
    Period { from: show(span.from), until: show(span.until), first_revision, last_revision }
}

fn row(chain: &ChainSummary) -> ChainRow {
    let ChainSummary { name, state, stored_bytes, problem, history, .. } = chain.clone();
    let period = chain.span.as_ref().map(period);
    let verified = chain.verified.map(show);
    ChainRow { name, state, period, stored_bytes, verified, problem, history, kept: chain.kept() }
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
