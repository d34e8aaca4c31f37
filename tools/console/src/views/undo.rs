//! Returns a key or a prefix to an earlier revision: a plan first, and then its writes.
//!
//! The parameters are `key` or `prefix`, `to`, and `new` to delete the keys of a prefix that did not exist then. `write`
//! in place of `to` takes back only that revision. `leases` and `namespace` are as the flags of `quorate undo`.
//!
//! A page has one set of choices, and at most one plan. The plan contains the button that writes it, and the script removes
//! both as soon as a choice changes.

use std::{ops::ControlFlow, rc::Rc};

use keys::{
    Cluster, Error,
    undo::{self, Action, Applied, Detail, Past, Plan, Step, Undo},
};
use maud::{Html, html};
use terminal::{argument, counted, grouped, name};
use tokio::task::spawn_local;

use super::{
    Part, Reply, code,
    frame::{self, Tab},
    keys::{secrets, to_folder, to_key},
    trouble,
    widgets::{Icon, Tone, command, empty, hidden_fields, key_link, loading, notice, number, region},
};
use crate::{
    link::{KEY_BYTES_MAX, Link, Params},
    state::Console,
};

/// The most keys that are listed for each kind of change.
const STEPS_MAX: usize = 25;
const PARAMETERS: [&str; 7] = ["key", "prefix", "to", "new", "write", "leases", "namespace"];

struct Wish {
    target: Vec<u8>,
    is_exact: bool,
    to: i64,
    deletes_new: bool,
    write: Option<i64>,
    touches_leased: bool,
    namespace: String,
}

impl Wish {
    fn read(params: &Params) -> Wish {
        let is_exact = params.has("key");
        let write = params.number("write");
        Wish {
            target: params.key(if is_exact { "key" } else { "prefix" }),
            is_exact,
            to: write.map(|revision| revision - 1).or(params.number("to")).unwrap_or(0),
            deletes_new: is_exact || write.is_some() || params.has("new"),
            write,
            touches_leased: params.has("leases"),
            namespace: params.text("namespace").into(),
        }
    }

    /// To return all keys to an earlier revision is left to the command. Reverting one write concerns only its keys.
    fn is_complete(&self) -> bool {
        self.to > 0 && (!self.target.is_empty() || self.write.is_some())
    }

    fn undo(&self) -> Undo<'_> {
        Undo {
            prefix: &self.target,
            is_exact: self.is_exact,
            past: Past::Revision(self.to),
            deletes_new: self.deletes_new,
            touches_leased: self.touches_leased,
            namespace: Some(self.namespace.as_str()).filter(|it| !it.is_empty()),
            keeps_later: self.write.is_some(),
        }
    }

    /// Compares with the revision `since`, or with the present if that is 0.
    async fn plan(
        &self,
        cluster: &Cluster,
        since: i64,
        has_differences: bool,
        params: &Params,
    ) -> Result<Plan, Error> {
        let detail = Detail {
            limit: Some(STEPS_MAX),
            has_differences: Some(has_differences),
            reveal: secrets(params),
        };
        undo::plan(cluster, self.undo(), self.write.unwrap_or(since), detail, &mut |_, _| {
            ControlFlow::Continue(())
        })
        .await
    }

    fn back(&self) -> Link {
        if self.is_exact {
            to_key(&self.target, &Params::default())
        } else {
            to_folder(&self.target, &Params::default())
        }
    }

    fn sheet(&self, console: &Console, content: Html) -> Reply {
        let heading = html! {
            h1 {
                "Undo" @if !self.target.is_empty() { " " span.key { (name(&self.target)) } }
                @if !self.namespace.is_empty() { " in the namespace " span.key { (name(&self.namespace)) } }
            }
        };
        frame::page(
            console,
            Tab::Keys,
            "Undo",
            html! { section.card.sheet { header.title { (heading) } (content) } },
        )
    }
}

fn plan_link(params: &Params) -> Link {
    Link::to("plan.part").keeping(params, &PARAMETERS)
}

pub fn page(console: &Console, params: &Params) -> Reply {
    let wish = Wish::read(params);
    let (label, field) =
        if wish.write.is_some() { ("Revert revision", "write") } else { ("Return to revision", "to") };

    let content = html! {
        form.toolbar #choices action="undo" autocomplete="off" {
            label.revision {
                (label)
                input name=(field) value=(params.text(field)) inputmode="numeric" autocomplete="off" required;
            }
            @if !wish.is_exact && wish.write.is_none() {
                label {
                    input type="checkbox" name="new" value="delete" checked[wish.deletes_new];
                    " Also delete newer keys"
                }
            }
            label {
                input type="checkbox" name="leases" value="yes" checked[wish.touches_leased];
                " Include keys with a lease"
            }
            button { "Show the plan" }
            (hidden_fields(&Link::to("").keeping(params, &["key", "prefix", "namespace"])))
        }
        div #plan {
            @if wish.is_complete() { (region(&plan_link(params), loading("Comparing the keys"))) } @else { (incomplete()) }
        }
    };
    wish.sheet(console, content)
}

fn incomplete() -> Html {
    empty(
        Icon::CLOCK,
        "Choose a key or a folder, and a revision",
        html! { "A key's history and a folder's changes show the revisions." },
    )
}

pub async fn plan(console: &Console, params: &Params) -> Part {
    let wish = Wish::read(params);
    if !wish.is_complete() {
        return incomplete().into();
    }

    match async { wish.plan(&console.long_reader().await?.cluster, 0, false, params).await }.await {
        Ok(plan) => proposal(&wish, &plan, params).into(),
        Err(error @ Error::Compacted(_)) => {
            let from =
                console.settings.store.as_ref().map_or("FILE_OR_URL".into(), |store| argument(&store.url));
            let mut words = format!("quorate undo --from {from} --to-revision {}", wish.to);
            if wish.is_exact {
                words += " --exact";
            }
            if let Some(namespace) = wish.undo().namespace {
                words += &format!(" --namespace={}", argument(namespace));
            }

            let words = console.settings.shell.again(&words);
            let target = if wish.target.is_empty() { "PREFIX".into() } else { argument(&wish.target) };
            Part::from(html! {
                (trouble::explain(console, &error))
                @if wish.write.is_some() { p.muted { "This command also takes back the later writes that it finds." } }
                (command(&format!("{words} -- {target}")))
            })
        }
        Err(error) => trouble::part(console, &error, plan_link(params)),
    }
}

fn proposal(wish: &Wish, plan: &Plan, params: &Params) -> Html {
    let counts = plan.counts;
    html! {
        p.muted {
            "From revision " (number(plan.revision)) " back to " (number(plan.to_revision))
            ". Nothing is written yet. A key that changes meanwhile is skipped. Unchanged: "
            (counted(counts.unchanged, "key")) "."
        }
        @for warning in &plan.warnings { (notice(Tone::Warning, "Warning:", html! { (warning.message) })) }
        @for (action, count, heading) in counts.headings() {
            h2 { (heading) }
            ul.steps {
                @for step in plan.steps.iter().filter(|step| step.action == action) { li { (listed(step, plan)) } }
                @if count > STEPS_MAX as u64 { li.muted { "… and " (grouped(count - STEPS_MAX as u64)) " more" } }
            }
        }
        @if counts.writes() == 0 { (empty(Icon::CHECK, "There is nothing to write", html! {})) }
        form.actions method="post" action="undo" {
            (hidden_fields(&plan_link(params).with("since", plan.revision).with("plan", plan.fingerprint)))
            @if counts.writes() > 0 {
                button.primary.danger[counts.delete > 0] { (deeds(["Write", "Delete"], counts.writes(), counts.delete)) }
            }
            a.button href=(wish.back()) { "Cancel" }
        }
    }
}

/// Names the puts and the deletions among `writes`, such as "Write 3 keys and delete 1 key".
fn deeds([write, delete]: [&str; 2], writes: u64, deletions: u64) -> String {
    let [puts, deleted] = [writes - deletions, deletions].map(|count| counted(count, "key"));
    match deletions {
        0 => format!("{write} {puts}"),
        _ if deletions == writes => format!("{delete} {deleted}"),
        _ => format!("{write} {puts} and {} {deleted}", delete.to_lowercase()),
    }
}

fn step_link(key: &[u8], to: i64, since: i64) -> Link {
    Link::to("step.part").key("key", key).with("to", to).with("since", since)
}

/// A difference is read when it is opened. A short plan opens all.
fn listed(step: &Step, plan: &Plan) -> Html {
    let key = html! { span.key { (name(&step.key)) } };
    html! {
        @if !step.action.writes() && step.action != Action::LeaseEnded || step.key.0.len() > KEY_BYTES_MAX { (key) } @else {
            details open[plan.counts.writes() + plan.counts.lease_ended <= 5] {
                summary { (key) }
                (region(&step_link(&step.key.0, plan.to_revision, plan.revision), loading("Comparing")))
            }
        }
    }
}

pub async fn step(console: &Console, params: &Params) -> Part {
    let wish = Wish { is_exact: true, touches_leased: true, ..Wish::read(params) };
    let since = params.number("since").unwrap_or(0);
    let link = step_link(&wish.target, wish.to, since);

    match async { wish.plan(&console.reader().await?.cluster, since, true, params).await }.await {
        Ok(plan) => Part::from(html! {
            @for step in &plan.steps {
                @match step.difference.as_deref().unwrap_or_default() {
                    [] => p.muted { "Only its lease, or bytes that are not shown, differ." },
                    lines => (code::difference(lines)),
                }
                @if step.has_hidden_values {
                    button type="button" data-swap=(link.clone().with("secrets", "show")) {
                        "Show the Secret's values"
                    }
                }
            }
        }),
        Err(error) => trouble::part(console, &error, link),
    }
}

/// Writes the plan that was made at the revision `since`.
pub async fn apply(console: &Rc<Console>, form: Params) -> Reply {
    let wish = Wish::read(&form);
    let since = form.number("since").unwrap_or(0);
    if !wish.is_complete() || since < wish.to {
        return wish.sheet(console, incomplete());
    }

    let own = console.clone();
    // As a task, it goes on if the browser leaves.
    let work = spawn_local(async move {
        let wish = Wish::read(&form);
        let reader = own.long_reader().await?;
        let cluster = Cluster { allows_stale_reads: false, ..reader.cluster.clone() };

        // The form carries only the plan's fingerprint, so the plan is made again, at the same revision.
        let plan = wish.plan(&cluster, since, false, &form).await?;
        if form.has("plan") && form.text("plan") != plan.fingerprint.to_string() {
            return Ok(None);
        }

        Ok(Some(
            undo::apply(&cluster, wish.undo(), &plan, Some(STEPS_MAX), &mut |_, _| ControlFlow::Continue(()))
                .await,
        ))
    });

    let content = match work.await.unwrap_or(Err(Error::Interrupted)) {
        Ok(Some(applied)) => outcome(console, &applied),
        Ok(None) => trouble::other_cluster(),
        Err(error) => {
            html! { (notice(Tone::Bad, "Nothing was written.", html! {})) (trouble::explain(console, &error)) }
        }
    };
    wish.sheet(
        console,
        html! { (content) div.actions data-address="undo" { a.button href=(wish.back()) { "Back to the keys" } } },
    )
}

fn outcome(console: &Console, applied: &Applied) -> Html {
    let tone = if applied.error.is_some() || applied.skipped > 0 { Tone::Bad } else { Tone::Good };
    let rest = html! {
        @if applied.already_written > 0 { "Found " (counted(applied.already_written, "key")) " already written. " }
        @if applied.skipped > 0 { "Skipped " (counted(applied.skipped, "key")) ". " }
        @if applied.error.is_some() { "The undo is unfinished. A new plan shows what is left." }
    };

    html! {
        (notice(tone, &format!("{}.", deeds(["Wrote", "Deleted"], applied.written, applied.deleted)), rest))
        @if let Some(warning) = &applied.warning { (notice(Tone::Warning, "Warning:", html! { (warning.message) })) }
        ul.steps {
            @for skipped in &applied.skipped_keys {
                li {
                    (key_link(
                        &skipped.key.0,
                        || to_key(&skipped.key.0, &Params::default()).with("tab", "history"),
                    )) ": " (skipped.reason.text())
                }
            }
        }
        @if let Some(error) = &applied.error { (trouble::explain(console, error)) }
    }
}
