//! Edits, creates or deletes one key, in three steps: a form, a review of the difference, and the write.
//!
//! The forms carry the whole draft, with the mod revision and the cluster that the user has seen. A write needs nothing else.

use keys::{
    Error, Reveal, Stored, Value,
    edit::{Edit, Preview},
};
use maud::{Html, html};
use notation::si_size;
use terminal::name;

use super::{
    Reply, code,
    frame::{self, Tab},
    keys::{secrets, to_folder, to_key},
    trouble,
    widgets::{Icon, Tone, empty, hidden_fields, notice, number},
};
use crate::{
    link::{KEY_BYTES_MAX, Link, Params, key_text},
    state::Console,
};

/// A larger value, in bytes, would not fit into a form. etcd's default limit is 1.5 MiB.
const VALUE_BYTES_MAX: usize = 1536 << 10;
const NEW_KEY: &str = "New key";
const NOT_HEX: &str = "The value is not pairs of hexadecimal digits.";

/// The fields of the form.
#[derive(Clone, Default)]
struct Draft {
    /// True if the browser has sent it, so that no address leads to it.
    is_sent: bool,
    key: Vec<u8>,
    /// 0 for a new key.
    mod_revision: i64,
    text: String,
    is_hex: bool,
    is_deletion: bool,
    shows_secrets: bool,
}

impl Draft {
    fn read(form: &Params) -> Draft {
        Draft {
            is_sent: true,
            key: form.key("key"),
            mod_revision: form.number("base").unwrap_or(0),
            // A browser sends each line break as CR LF. A value with a CR of its own is edited in hexadecimal.
            text: form.text("value").replace("\r\n", "\n"),
            is_hex: form.text("format") == "hex",
            is_deletion: form.has("delete"),
            shows_secrets: form.has("secrets"),
        }
    }

    /// A text area would alter control characters, so a value with any is written in hexadecimal.
    fn holding(self, bytes: &[u8]) -> Draft {
        match str::from_utf8(bytes)
            .ok()
            .filter(|text| text.chars().all(|c| !c.is_control() || "\n\t".contains(c)))
        {
            Some(text) => Draft { text: text.into(), is_hex: false, ..self },
            None => self.in_hex(bytes),
        }
    }

    fn in_hex(self, bytes: &[u8]) -> Draft {
        Draft { text: bytes.chunks(16).map(code::hex).collect::<Vec<_>>().join("\n"), is_hex: true, ..self }
    }

    /// Returns the same bytes in the other format.
    fn converted(&self) -> Result<Draft, &'static str> {
        if !self.is_hex {
            return Ok(self.clone().in_hex(self.text.as_bytes()));
        }
        let text = self.clone().holding(&from_hex(&self.text).ok_or(NOT_HEX)?);
        if text.is_hex { Err("These bytes are not plain text.") } else { Ok(text) }
    }

    /// The address of the first step, which the script gives to the later ones.
    fn address(&self) -> Link {
        let key = &self.key[..self.key.len().min(KEY_BYTES_MAX)];
        match (self.is_deletion, self.mod_revision) {
            (true, _) => Link::to("delete").key("key", key),
            (false, 0) => Link::to("edit").key("in", key),
            (false, _) => Link::to("edit").key("key", key),
        }
    }

    /// All fields but the key, the value and the format.
    fn context(&self) -> Link {
        let flag = |is_set| if is_set { "yes" } else { "" };
        Link::to("")
            .with("base", self.mod_revision)
            .with("delete", flag(self.is_deletion))
            .with("secrets", flag(self.shows_secrets))
    }

    fn fields(&self) -> Html {
        hidden_fields(
            &self
                .context()
                .key("key", &self.key)
                .with("format", if self.is_hex { "hex" } else { "text" })
                .with("value", &self.text),
        )
    }

    fn edit(&self) -> Result<Edit, &'static str> {
        let value =
            if self.is_hex { from_hex(&self.text).ok_or(NOT_HEX)? } else { self.text.clone().into_bytes() };

        match self.key.len() {
            0 => Err("The key must not be empty."),
            length if length > KEY_BYTES_MAX => Err("The key is too long for the console."),
            _ if value.len() > VALUE_BYTES_MAX => Err("The value is too large for the console."),
            _ => Ok(Edit {
                key: self.key.clone(),
                mod_revision: self.mod_revision,
                value: (!self.is_deletion).then(|| value.into()),
            }),
        }
    }

    fn verb(&self) -> &'static str {
        match (self.is_deletion, self.mod_revision) {
            (true, _) => "Delete",
            (false, 0) => "Create",
            (false, _) => "Change",
        }
    }

    fn back(&self) -> Link {
        let here = Params::default();
        if self.mod_revision == 0 { to_folder(parent(&self.key), &here) } else { to_key(&self.key, &here) }
    }
}

fn parent(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.replace(char::is_whitespace, "")).ok()
}

fn sheet(console: &Console, title: &str, draft: &Draft, content: Html) -> Reply {
    let heading = html! { h1 { (title) @if title != NEW_KEY { " " span.key { (name(&draft.key)) } } } };
    let content = html! {
        section.card.sheet data-address=[draft.is_sent.then(|| draft.address())] data-secret[draft.shows_secrets] {
            header.title { (heading) } (content)
        }
    };
    frame::page(console, Tab::Keys, title, content)
}

/// Shows the form for `key`, for a new key that begins with `in`, or for a draft that has come back from its review.
pub async fn form(console: &Console, params: &Params) -> Reply {
    if params.has("format") {
        let draft = Draft::read(params);
        return match params.has("convert").then(|| draft.converted()) {
            Some(Ok(converted)) => editor(console, &converted, html! {}),
            Some(Err(mistake)) => editor(console, &draft, notice(Tone::Bad, mistake, html! {})),
            None => editor(console, &draft, html! {}),
        };
    } else if !params.has("key") {
        return editor(console, &Draft { key: params.key("in"), ..Draft::default() }, html! {});
    }

    // Only a form can ask for the values of a Secret.
    let shows_secrets = params.has("secrets");
    let draft = Draft { key: params.key("key"), shows_secrets, is_sent: shows_secrets, ..Draft::default() };
    let read = async { keys::stored(&console.reader().await?.cluster, &draft.key, 0, secrets(params)).await };
    let obstacle = match read.await {
        Ok(stored) if stored.version.bytes > VALUE_BYTES_MAX => empty(
            Icon::WARNING,
            "The value is too large to edit here",
            html! { "Download it, and put it with etcdctl." },
        ),
        Ok(Stored { bytes: Some(bytes), version, .. }) => {
            let warning = kubernetes_warning(matches!(
                version.value,
                Value::Kubernetes { .. } | Value::Encrypted { .. }
            ));
            return editor(
                console,
                &Draft { mod_revision: version.mod_revision, ..draft }.holding(&bytes),
                warning,
            );
        }
        Ok(_) => {
            let fields = hidden_fields(&Link::to("").key("key", &draft.key).with("secrets", "show"));
            empty(
                Icon::LOCK,
                "This is a Secret",
                html! { form method="post" action="edit" { (fields) button { "Show its values and edit" } } },
            )
        }
        Err(error) => trouble::explain(console, &error),
    };

    sheet(console, "Edit", &draft, obstacle)
}

fn kubernetes_warning(is_kubernetes: bool) -> Html {
    let body = html! {
        "Prefer kubectl: the API server does not check a write made here, and runs no finalizer. "
        "One wrong byte can make every request fail that lists objects of this kind."
    };
    html! { @if is_kubernetes { (notice(Tone::Warning, "This belongs to Kubernetes.", body)) } }
}

fn editor(console: &Console, draft: &Draft, remark: Html) -> Reply {
    let is_new = draft.mod_revision == 0;

    let form = html! {
        (remark)
        form.editor method="post" action="review" {
            (hidden_fields(&draft.context().with("format", if draft.is_hex { "hex" } else { "text" })))
            @if is_new {
                label {
                    "Key"
                    input.key name="key" value=(key_text(&draft.key)) required autofocus autocomplete="off"
                        spellcheck="false";
                }
            }
            @else { input type="hidden" name="key" value=(key_text(&draft.key)); }
            // A parser drops the first line break of a text area.
            label for="value" { "Value" }
            textarea #value name="value" rows="16" spellcheck="false" autocomplete="off" autofocus[!is_new] {
                "\n" (draft.text)
            }
            @if draft.is_hex { p.muted { "Each byte is two hexadecimal digits. Spaces and line breaks do not count." } }
            div.actions {
                button.primary { "Review the change" }
                button formaction="edit" formnovalidate name="convert" value="yes" {
                    @if draft.is_hex { "Convert to text" } @else { "Convert to hexadecimal" }
                }
                a.button href=(draft.back()) data-discard { "Cancel" }
            }
        }
    };

    sheet(console, if is_new { NEW_KEY } else { "Edit" }, draft, form)
}

async fn preview(console: &Console, draft: &Draft, edit: &Edit) -> Result<Preview, Error> {
    edit.preview(
        &console.reader().await?.cluster,
        Reveal { secrets: draft.shows_secrets, managed_fields: true },
    )
    .await
}

pub async fn review_deletion(console: &Console, params: &Params) -> Reply {
    let draft = Draft { key: params.key("key"), is_deletion: true, ..Draft::default() };
    let edit = Edit { key: draft.key.clone(), mod_revision: 0, value: None };
    match preview(console, &draft, &edit).await {
        Ok(preview) => {
            confirmation(console, &Draft { mod_revision: preview.mod_revision, ..draft }, &edit, &preview)
        }
        Err(error) => sheet(console, "Delete", &draft, trouble::explain(console, &error)),
    }
}

pub async fn review(console: &Console, form: &Params) -> Reply {
    let draft = Draft::read(form);
    let edit = match draft.edit() {
        Ok(edit) => edit,
        Err(mistake) => return editor(console, &draft, notice(Tone::Bad, mistake, html! {})),
    };

    match preview(console, &draft, &edit).await {
        Ok(preview) if preview.mod_revision != draft.mod_revision && !preview.is_unchanged => {
            conflict(console, &draft, &preview)
        }
        Ok(preview) => confirmation(console, &draft, &edit, &preview),
        Err(error) => failure(console, &draft, &error, "Nothing was written."),
    }
}

fn difference(draft: &Draft, preview: &Preview) -> Html {
    html! {
        (kubernetes_warning(preview.is_kubernetes))
        @if let Some(error) = &preview.json_error {
            (notice(Tone::Warning, "The value was JSON, and the new one is not:", html! { (error) "." }))
        }
        @if preview.has_lease {
            (notice(Tone::Warning, "The key has a lease.", html! {
                @if draft.is_deletion { "If it is a lock, another client can acquire it while the current \
                    holder is still working." }
                @else { "It keeps that lease, and expires with it." }
            }))
        }
        @if !preview.difference.is_empty() { (code::whole_difference(&preview.difference)) }
        @if preview.has_hidden_values {
            form.actions method="post" action="review" {
                (Draft { shows_secrets: true, ..draft.clone() }.fields())
                span.muted { "The values of Secrets are hidden." } button { "Show the values" }
            }
        }
    }
}

fn confirmation(console: &Console, draft: &Draft, edit: &Edit, preview: &Preview) -> Reply {
    let back = html! {
        @if !draft.is_deletion { button formaction="edit" { "Back to the editor" } }
        a.button href=(draft.back()) data-discard { "Cancel" }
    };

    let content = html! {
        @if preview.is_unchanged {
            (empty(
                Icon::CHECK,
                if draft.is_deletion { "This key does not exist" } else { "The key has this value already" },
                html! {},
            ))
        }
        @else {
            p.muted data-unsent {
                "Nothing is written yet. "
                @if draft.mod_revision == 0 { "The write fails if somebody else creates the key first." }
                @else { "The write fails if the key has changed since revision " (number(draft.mod_revision)) "." }
                @if let Some(value) = &edit.value { " The new value has " (si_size(value.len() as u64)) "." }
            }
            (difference(draft, preview))
        }
        form.actions method="post" action="write" {
            (draft.fields())
            input type="hidden" name="cluster" value=(preview.cluster_id);
            @if !preview.is_unchanged {
                button.primary.danger[draft.is_deletion] data-unsent { (draft.verb()) " the key" }
            }
            (back)
        }
    };

    sheet(console, draft.verb(), draft, content)
}

/// Keeps the draft, and offers it for the key as it is now.
fn conflict(console: &Console, draft: &Draft, preview: &Preview) -> Reply {
    let title = match (draft.mod_revision, preview.mod_revision) {
        (0, _) => "The key exists already.",
        (_, 0) => "The key has been deleted meanwhile.",
        _ => "The key has changed meanwhile.",
    };

    let rebased = Draft { mod_revision: preview.mod_revision, ..draft.clone() };
    let content = html! {
        (notice(
            Tone::Bad,
            title,
            html! { "Nothing was written." @if !preview.is_unchanged { " Your change would now do this:" } },
        ))
        @if !preview.is_unchanged { (difference(draft, preview)) }
        form.actions method="post" action="edit" {
            (rebased.fields())
            @if !draft.is_deletion { button { "Continue with my text" } }
            a.button href=(to_key(&draft.key, &Params::default()).with("tab", "history")) { "See the key's history" }
        }
    };

    sheet(console, draft.verb(), draft, content)
}

fn failure(console: &Console, draft: &Draft, error: &Error, outcome: &str) -> Reply {
    let content = html! {
        (notice(Tone::Bad, outcome, html! {}))
        (trouble::explain(console, error))
        form.actions method="post" action="edit" {
            (draft.fields())
            @if !draft.is_deletion { button { "Back to the editor" } }
            a.button href=(to_key(&draft.key, &Params::default())) { "See the key" }
        }
    };
    sheet(console, draft.verb(), draft, content)
}

pub async fn write(console: &Console, form: &Params) -> Reply {
    let draft = Draft::read(form);
    let Ok(edit) = draft.edit() else { return review(console, form).await };

    let cluster = match console.cluster().await {
        Ok(cluster) if !cluster.allows_stale_reads => cluster,
        // Stale reads are allowed only while there is no leader, and a write needs one.
        Ok(_) => {
            return failure(console, &draft, &client::Error::DeadlineExceeded.into(), "Nothing was written.");
        }
        Err(error) => return failure(console, &draft, &error, "Nothing was written."),
    };

    // The mod revision that the user has seen means nothing in another cluster.
    match edit.cluster_id(&cluster).await {
        Ok(id) if form.has("cluster") && form.text("cluster") != id.to_string() => {
            let refusal = trouble::other_cluster();
            return if draft.is_deletion {
                sheet(console, "Delete", &draft, refusal)
            } else {
                editor(console, &draft, refusal)
            };
        }
        Ok(_) => {}
        Err(error) => return failure(console, &draft, &error, "Nothing was written."),
    }

    match edit.apply(&cluster).await {
        Ok(Some(_)) => Reply::Redirect(to_key(&draft.key, &Params::default())),
        Ok(None) => match preview(console, &draft, &edit).await {
            Ok(preview) => conflict(console, &draft, &preview),
            Err(error) => {
                failure(console, &draft, &error, "The key has changed meanwhile. Nothing was written.")
            }
        },
        Err(error) if !error.reported().is_some_and(client::Error::is_refusal) => failure(
            console,
            &draft,
            &error,
            "The write is not confirmed, but may have taken effect. Look at the key.",
        ),
        Err(error) => failure(console, &draft, &error, "Nothing was written."),
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::*;

    #[test]
    fn a_value_survives_the_form() {
        for (value, is_hex) in [
            (&b"\n\ta b+\n"[..], false),
            ("ö".as_bytes(), false),
            (b"", false),
            (b"a\r\nb", true),
            (&[0, 0xff].repeat(20), true),
        ] {
            let draft = Draft::default().holding(value);
            let format = if draft.is_hex { "hex" } else { "text" };
            let sent = draft.text.replace('\n', "\r\n");
            let form = format!(
                "key=k&base=7&format={format}&value={}",
                utf8_percent_encode(&sent, NON_ALPHANUMERIC)
            );
            let edit = Draft::read(&Params::parse(form.as_bytes())).edit().unwrap();
            assert_eq!((draft.is_hex, edit.mod_revision, edit.value.as_deref()), (is_hex, 7, Some(value)));
        }
        assert_eq!(["0", "0g", "+1"].map(from_hex), [None, None, None]);
    }
}
