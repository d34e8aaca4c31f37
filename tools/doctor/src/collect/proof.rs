//! Gathers the evidence without which no report is green: a request through the log, each member's position in it, and
//! whether a silent member's peer port is open.
//!
//! The request is `alarm list`, which goes through the log and changes nothing. A read would succeed while all disks hang.

use client::CallOptions;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep_until};

use super::{
    Options,
    probe::{Probe, any_accepts},
};
use crate::survey::{Member, Survey};

pub async fn gather(survey: &mut Survey, answered: &[(Probe, Instant)], options: Options) {
    let round = || CallOptions::with_timeout(options.timeout / 3);
    let needs_ports =
        survey.members.iter().any(|member| member.answer.is_none() || member.moved_to().is_some());
    let probe_of = |id| answered.iter().map(|(probe, _)| probe).find(|probe| probe.member == Some(id));
    let second_attempt = Instant::now() + options.observe.min(options.timeout / 3);

    let test = async |member: &mut Member| {
        if !member.peer_urls.is_empty() && needs_ports {
            member.accepts_peers = any_accepts(&member.peer_urls).await;
        }

        let port = |url: &str| url.rsplit(':').next().map(str::to_owned);
        let is_only_http = member
            .flag("listen-client-http-urls")
            .zip(probe_of(member.id))
            .is_some_and(|(urls, probe)| notation::items(urls).any(|url| port(url) == port(&probe.endpoint)));
        // A learner refuses the request.
        if member.is_learner {
            return;
        }
        let (Some(probe), Some(answer)) = (probe_of(member.id), &mut member.answer) else { return };
        if answer.last.status.is_err() && is_only_http {
            return;
        }

        answer.passage = Some(match probe.pass_log(round()).await {
            // An election may lose one request.
            Err(error) if !error.is_about_login() => {
                sleep_until(second_attempt).await;
                probe.pass_log(round()).await
            }
            passage => passage,
        });
    };
    join_all(survey.members.iter_mut().map(test)).await;

    // The check for a member with a log of its own needs positions from after the requests.
    let locate = async |member: &mut Member| {
        if let (Some(probe), Some(answer)) = (probe_of(member.id), &mut member.answer)
            && answer.last.status.is_ok()
        {
            answer.position = probe.position(round()).await;
        }
    };
    join_all(survey.members.iter_mut().map(locate)).await;
}
