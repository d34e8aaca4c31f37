//! The table of paths. A name that ends in `.part` returns a piece of a page.

use std::rc::Rc;

use crate::{
    link::{Link, Params},
    state::Console,
    views::{Reply, backups, demo, edit, frame, keys, leases, overview, undo, usage, users},
};

pub async fn get(console: &Rc<Console>, path: &str, params: Params) -> Reply {
    if let Some(name) = path.strip_suffix(".part") {
        return part(console, name, &params).await;
    }

    // A Secret is shown after a click, and never because of the address.
    let page = &params.clone().without("secrets");
    match path {
        "" => overview::page(console),
        "keys" => keys::page(console, page),
        "leases" => leases::page(console, page),
        "users" => users::page(console, page),
        "usage" => usage::page(console, page),
        "backups" => backups::page(console),
        "edit" | "review" | "delete" | "undo" if !console.settings.may_write => frame::read_only(console),
        "edit" | "review" => edit::form(console, page).await,
        "delete" => edit::review_deletion(console, page).await,
        "undo" => undo::page(console, page),
        "value.bin" => keys::download(console, &params).await,
        "console.css" => Reply::Asset("text/css; charset=utf-8", include_str!("../../assets/console.css")),
        "console.js" => {
            Reply::Asset("text/javascript; charset=utf-8", include_str!("../../assets/console.js"))
        }
        "icon.svg" => Reply::Asset("image/svg+xml", include_str!("../../assets/icon.svg")),
        _ => frame::not_found(console),
    }
}

async fn part(console: &Rc<Console>, name: &str, params: &Params) -> Reply {
    if let ("demo", Some(board)) = (name, &console.settings.board) {
        return Reply::Part(demo::part(board));
    }

    Reply::Part(match name {
        "status" => frame::status(console),
        "overview" => overview::part(console, params),
        "level" => keys::level(console, params).await,
        "key" => keys::key(console, params).await,
        "folder" => keys::folder(console, params).await,
        "lease" => keys::lease(console, params).await,
        "earlier" => keys::earlier(console, params).await,
        "changes" => keys::changes(console, params).await,
        "found" => keys::found(console, params).await,
        "writes" => keys::writes(console, params).await,
        "leases" => leases::part(console, params).await,
        "users" => users::part(console, params).await,
        "sizes" => usage::sizes(console, params).await,
        "limits" => crate::views::limits::part(console).await,
        "load" => usage::load(console).await,
        "backups" => backups::part(console).await,
        "plan" if console.settings.may_write => undo::plan(console, params).await,
        "step" if console.settings.may_write => undo::step(console, params).await,
        _ => return frame::not_found(console),
    })
}

pub async fn post(console: &Rc<Console>, path: &str, form: Params) -> Reply {
    if let ("demo", Some(board)) = (path, &console.settings.board) {
        return demo::act(board, &form);
    }

    match path {
        "check" => {
            console.monitor.ask_for_thorough();
            Reply::Redirect(Link::to("./"))
        }
        "edit" | "review" | "write" | "undo" if !console.settings.may_write => frame::read_only(console),
        "edit" => edit::form(console, &form).await,
        "review" => edit::review(console, &form).await,
        "write" => edit::write(console, &form).await,
        "undo" => undo::apply(console, form).await,
        _ => frame::not_found(console),
    }
}
