//! Finds out whether the only other voter is gone, so that `--force-new-cluster` acts again.

use config::Config;
use peer::{
    Dialer,
    bootstrap::{self, Member},
};
use std::{
    thread,
    time::{Duration, Instant},
};

/// True if nothing listens at the partner's address for a request timeout.
pub(super) fn is_gone(partner: &Member, config: &Config, dialer: &Dialer) -> bool {
    let timing = &config.timing;
    is_absent(&partner.peer_urls, dialer, timing.request_timeout(), timing.election_timeout()).unwrap_or_else(|error| {
        log::warn!(
            member = super::name_or_id(partner), error:%,
            action = "repair DNS; if that member is lost for good, delete member/force-new-cluster-used, and start \
                      with the flag again",
            see = "docs/restore.md#--force-new-cluster";
            "--force-new-cluster: cannot tell whether the only other voter is running, so it stays a member"
        );
        false
    })
}

/// Dials `urls` again and again for `period`, and returns true if none accepts. Fails if a name lookup gets no answer.
fn is_absent(
    urls: &[String],
    dialer: &Dialer,
    period: Duration,
    dial_timeout: Duration,
) -> Result<bool, String> {
    let end = Instant::now() + period;
    loop {
        for url in urls {
            if bootstrap::is_listening(url, dialer, dial_timeout)? {
                return Ok(false);
            }
        }

        if Instant::now() >= end {
            return Ok(true);
        }
        thread::sleep(dial_timeout / 4);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use peer::{LookupError, Resolver};
    use std::net::TcpListener;

    #[test]
    fn only_an_answered_lookup_lets_a_voter_count_as_absent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let urls = [format!("http://peer.test:{}", listener.local_addr().unwrap().port())];
        let is_absent_with = |resolve: Resolver| {
            let connector = tls::Connector::new(tls::Settings::default(), &[]).unwrap().into();
            is_absent(
                &urls,
                &Dialer { from: None, connector, resolve },
                Duration::ZERO,
                Duration::from_secs(60),
            )
        };

        assert_eq!(is_absent_with(|_, port| peer::resolve("127.0.0.1", port)), Ok(false));
        assert_eq!(is_absent_with(|_, _| Err(LookupError::NoSuchHost)), Ok(true));
        assert!(is_absent_with(|_, _| Err(LookupError::Failed("i/o timeout".into()))).is_err());
    }
}
