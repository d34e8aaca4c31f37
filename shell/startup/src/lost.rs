//! Detects a member that has lost its data but is still in its cluster. It must not simply start again under the same
//! ID, because it has forgotten its vote and the entries that it acknowledged.

use peer::bootstrap::Cluster;
use units::MemberId;

/// True if the member has published its client URLs, which proves that it has run before.
pub(super) fn has_published(cluster: &Cluster, id: MemberId) -> bool {
    cluster.members.iter().any(|member| member.id == id && !member.client_urls.is_empty())
}

/// Logs the command that replaces the member.
pub(super) fn log_replace_command(cluster: &Cluster, id: MemberId) {
    let endpoints =
        cluster.members.iter().filter(|member| member.id != id).flat_map(|member| &member.client_urls);
    let endpoints: Vec<&str> = endpoints.map(String::as_str).collect();
    let own = cluster.members.iter().find(|member| member.id == id);
    let urls = own.map(|member| member.peer_urls.join(",")).unwrap_or_default();

    log::warn!(
        "local-member-id":% = format!("{id:x}"),
        run:% = format!("quorate --endpoints={} member replace {id:x} --peer-urls={urls}", endpoints.join(","));
        "the data of this member is gone, but its cluster still counts on it; start it with --initial-cluster-state=existing to refill it, or replace it"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use peer::bootstrap::Member;

    #[test]
    fn a_member_with_client_urls_has_published() {
        let listed = |id, client_urls: &[&str]| {
            let client_urls = client_urls.iter().map(|url| (*url).to_owned()).collect();
            Cluster { id: 1, members: vec![Member { id, client_urls, ..Member::default() }] }
        };
        assert!(has_published(&listed(MemberId(7), &["http://a:1"]), MemberId(7)));
        assert!(!has_published(&listed(MemberId(7), &[]), MemberId(7)), "it has not started yet");
        assert!(!has_published(&listed(MemberId(8), &["http://a:1"]), MemberId(7)));
    }
}
