//! `quorate console`: shows in a browser what the other tools know, for Quorate and for Go etcd.
//!
//! `web` guards and routes the requests, `views` renders HTML and SVG, and `state` holds what outlives a request. A *page*
//! appears at once, because it asks the cluster nothing. Its *parts* do, and `assets/console.js` fetches them.
//!
//! The console is a client on the operator's machine. So the server exposes nothing new, and etcd's permissions apply. It
//! serves with hyper and renders with maud, which checks templates at compile time and escapes by default.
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
