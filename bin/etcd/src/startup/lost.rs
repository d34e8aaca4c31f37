//! A member whose data is gone while its cluster still counts on it. It must not come back as the same one: it has
//! forgotten whom it voted for and what it had promised to keep.

use peer::bootstrap::Cluster;

/// Whether a running cluster has known this member at work.
pub(super) fn has_published(cluster: &Cluster, id: u64) -> bool {
    cluster.members.iter().any(|member| member.id == id && !member.client_urls.is_empty())
}

/// Says in one line what to run.
pub(super) fn log_replace_command(cluster: &Cluster, id: u64) {
    let endpoints =
        cluster.members.iter().filter(|member| member.id != id).flat_map(|member| &member.client_urls);
    let endpoints: Vec<&str> = endpoints.map(String::as_str).collect();
    let own = cluster.members.iter().find(|member| member.id == id);
    let urls = own.map(|member| member.peer_urls.join(",")).unwrap_or_default();
    log::warn!(
        "local-member-id":% = format!("{id:x}"),
        run:% = format!("etcdctl --endpoints={} member replace {id:x} --peer-urls={urls}", endpoints.join(","));
        "the data of this member is gone, but its cluster still counts on it; replace it, then start it as the command says"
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
        assert!(has_published(&listed(7, &["http://a:1"]), 7));
        assert!(!has_published(&listed(7, &[]), 7), "it has not started yet");
        assert!(!has_published(&listed(8, &["http://a:1"]), 7));
    }
}
