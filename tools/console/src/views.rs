//! Renders pages and parts.
//!
//! In a page or a part, a trouble of the cluster is content. In place of a value, it has an error's status. Styles are
//! classes, because the security policy forbids inline ones; sizes that come from data are attributes of SVG.
//!
//! Rust renders all markup. The script only fetches parts and merges them into the page, so it needs no rules of its own
//! for escaping text from the cluster.

pub mod backups;
mod code;
pub mod demo;
pub mod edit;
pub mod frame;
pub mod keys;
pub mod leases;
pub mod limits;
pub mod overview;
mod syntax;
mod treemap;
mod trouble;
pub mod undo;
pub mod usage;
pub mod users;
mod widgets;

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use maud::Html;

use crate::link::Link;

pub enum Reply {
    Page(StatusCode, Html),
    Part(Part),
    Redirect(Link),
    /// The content type and the text.
    Asset(&'static str, &'static str),
    Download(Bytes),
}

/// The content of a region of a page.
pub struct Part {
    /// `None` leaves the region as it is.
    pub markup: Option<Html>,
    /// The pause after which the script fetches this link into the same region.
    pub next: Option<(Duration, Link)>,
}

impl Part {
    const UNCHANGED: Part = Part { markup: None, next: None };

    fn then(self, pause_ms: u64, link: Link) -> Part {
        Part { next: Some((Duration::from_millis(pause_ms), link)), ..self }
    }
}

impl From<Html> for Part {
    fn from(markup: Html) -> Part {
        Part { markup: Some(markup), next: None }
    }
}
