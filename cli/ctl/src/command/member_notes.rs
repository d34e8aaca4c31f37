//! Adds Quorate's notes on replacements and stop reservations to the table of `member list`.

use client::{CallOptions, Client, http};
use cobra::table::Table;
use messages::members::{self, MemberNote};
use std::time::Duration;
use tokio::task::JoinSet;

/// The notes are optional, so they delay the table by at most this long.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the notes of the first endpoint that serves them. Errors give no notes.
pub async fn fetch(client: &Client) -> Vec<MemberNote> {
    let mut requests = JoinSet::new();
    for endpoint in client.endpoints() {
        let client = client.clone();
        let endpoint = endpoint.clone();
        let call = CallOptions::with_timeout(TIMEOUT);
        requests.spawn(async move {
            let page = http::request(&client, "GET", &endpoint, members::PATH, call).await.ok()?;
            serde_json::from_str(&page.body).ok()
        });
    }

    while let Some(result) = requests.join_next().await {
        if let Ok(Some(notes)) = result {
            return notes;
        }
    }
    Vec::new()
}

/// Adds a column of notes, and a row for each waiting host. If no note applies, the table stays etcd's.
pub fn annotate(table: &mut Table, notes: &[MemberNote]) {
    // A waiting host chooses its own name and URLs, which must not control the terminal.
    let cell = |text: &str| text.replace(char::is_control, " ");
    let note_of =
        |row: &[String]| notes.iter().find(|note| note.id.is_some_and(|id| notation::hex(id) == row[0]));
    let waiting: Vec<_> = notes.iter().filter(|note| note.id.is_none()).collect();
    if waiting.is_empty() && table.rows.iter().all(|row| note_of(row).is_none()) {
        return;
    }

    table.headings.push("Note");
    for row in &mut table.rows {
        row.push(note_of(row).map(|note| cell(&note.note)).unwrap_or_default());
    }
    for MemberNote { name, peer_urls, note, .. } in waiting {
        table.rows.push(["", "waiting", name, &peer_urls.join(","), "", "", note].map(cell).into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::print::Printable;
    use proto::etcdserverpb as pb;
    use units::MemberId;

    #[test]
    fn only_notes_that_apply_change_the_table() {
        let members = [10, 11].map(|id| pb::Member { id, ..Default::default() }).into();
        let plain = pb::MemberListResponse { header: None, members }.table().unwrap();
        let note = |id| MemberNote {
            id,
            name: "x\x1by".into(),
            peer_urls: vec!["url".into()],
            note: "text".into(),
            is_replaceable: false,
        };
        let mut table = plain.clone();
        annotate(&mut table, &[note(Some(MemberId(12)))]);
        assert_eq!(table, plain);
        annotate(&mut table, &[note(None), note(Some(MemberId(11)))]);
        let rows: Vec<_> = table.rows.iter().map(|row| row.join("|")).collect();
        assert_eq!(rows, ["a|unstarted||||false|", "b|unstarted||||false|text", "|waiting|x y|url|||text"]);
    }
}
