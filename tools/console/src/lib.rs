//! `quorate console`: shows in a browser what the other tools know, for Quorate and for Go etcd.
//!
//! `web` guards and routes the requests, `views` renders HTML and SVG, and `state` holds what outlives a request. A *page*
//! appears at once, because it asks the cluster nothing. Its *parts* do, and `assets/console.js` fetches them.
//!
//! Invariants:
//! - Text from the cluster is escaped twice: `terminal` makes it printable, and the templates make it text.
//! - Only a POST changes the cluster, only with `--write`, and only if the keys are as the user has seen them.
//! - Every response has a bounded size. The browser gets no certificate, password or token.

mod command;
mod link;
mod state;
mod views;
mod web;

pub use command::{BEYOND, COMMAND, LISTEN, Port, run, start_for_demo};
pub use state::board::{Board, Report};
