//! The keys that contain the word of a search.

use std::ops::ControlFlow;

use keys::Search;
use maud::html;
use terminal::{counted, name};

use super::{CONTEXT, revision, tree, word_search};
use crate::{
    link::{KEY_BYTES_MAX, Link, Params},
    state::Console,
    views::{Part, trouble},
};

/// Limit one step of a search, which then takes about a second.
const FOUND_MAX: usize = 100;
const SEARCHED_MAX: u64 = 200_000;

pub fn part_link(params: &Params) -> Link {
    Link::to("found.part").keeping(params, &CONTEXT)
}

pub async fn found(console: &Console, params: &Params) -> Part {
    let (prefix, mut word) = word_search(params).unwrap_or_default();
    let search = async |prefix: &str, word: &str| {
        let search = Search {
            word: word.as_bytes(),
            prefix: prefix.as_bytes(),
            after: params.has("after").then(|| params.key("after")),
            revision: revision(params),
            values: None,
            found_max: FOUND_MAX,
            searched_max: SEARCHED_MAX,
        };
        keys::find(&console.long_reader().await?.cluster, &search, &mut |_, _| ControlFlow::Continue(()))
            .await
    };

    let mut searched = search(prefix, word).await;
    // A user who may not read all keys has typed a prefix, even one without a slash.
    if let ("", Some((first, rest))) = (prefix, word.split_once(' '))
        && searched.as_ref().is_err_and(keys::Error::is_denied)
    {
        word = rest;
        searched = search(first, rest).await;
    }
    let found = match searched {
        Ok(found) => found,
        Err(error) if error.is_denied() => {
            return html! { p.muted.more { "To search for a word, type a prefix that this user may read, a space, and the word." } }.into();
        }
        Err(error) => return trouble::part(console, &error, part_link(params).keeping(params, &["after"])),
    };

    Part::from(html! {
        p.muted.more { (found.keys.len()) " of " (counted(found.searched_keys, "key")) " with " span.key { (name(word)) } }
        ul { @for key in &found.keys { li { (tree::entry(&keys::Entry { name: key.clone(), is_folder: false, keys: 1 }, 0, params)) } } }
        @if let Some(last) = found.continue_after.filter(|last| last.0.len() <= KEY_BYTES_MAX) {
            div.region {
                button.more type="button" data-swap=(part_link(params).key("after", &last.0)) {
                    "Search further · " (counted(found.remaining_keys, "key")) " left"
                }
            }
        }
    })
}
