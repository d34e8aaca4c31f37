//! The demo's buttons and report, above the overview.
//!
//! The code that kills and damages members is in `tools/demo`, which imports the console. So no flag of the console can
//! reach it.

use maud::{Html, html};
use terminal::line;

use super::{
    Part, Reply,
    widgets::{Tone, fact, loading, notice, region},
};
use crate::{
    link::{Link, Params},
    state::board::Board,
};

pub fn section(board: &Board) -> Html {
    html! { section.card.demo aria-label="Demo" { (region(&Link::to("demo.part"), content(board))) } }
}

pub fn part(board: &Board) -> Part {
    Part::from(content(board)).then(300, Link::to("demo.part"))
}

/// If another action runs, the overview shows that one.
pub fn act(board: &Board, form: &Params) -> Reply {
    if let Ok(position) = form.text("position").parse() {
        board.ask(position);
    }
    Reply::Redirect(Link::to("./"))
}

fn content(board: &Board) -> Html {
    let report = board.report.borrow();
    html! {
        header {
            h2 { "Break something" }
            form.actions method="post" action="demo" {
                @for (position, label) in board.labels.iter().enumerate() {
                    button name="position" value=(position) disabled[board.is_busy()] { (label) }
                }
            }
        }
        @if report.title.is_empty() {
            p.muted { "Each button causes a real fault in this demo's members, while a client writes and measures." }
        } @else {
            div.pair {
                div {
                    p { strong { (report.title) ". " } span.muted { (report.watch) } }
                    ol aria-live="polite" { @for step in &report.steps { li { (line(step)) } } }
                }
                div {
                    dl.facts.large { @for (label, value) in &report.figures { (fact(label, value)) } }
                    @match &report.verdict {
                        None => (loading("The client writes and measures")),
                        Some(Ok(text)) => (notice(Tone::Good, "Nothing is lost.", html! { (line(text)) })),
                        Some(Err(text)) => (notice(Tone::Bad, "This went wrong:", html! { (line(text)) })),
                    }
                }
            }
        }
    }
}
