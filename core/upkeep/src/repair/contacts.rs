//! What a member under repair knows about the other members (its *contacts*). It polls each a few times per election timeout.

use super::protocol::{Answer, PATH, Query, Step, Wish};
use crate::{Context, Event, Outputs, Response, poll::Poll, status};
use call::peer;
use units::{MemberId, Time};

const POLLS_PER_TIMEOUT: u64 = 10;
/// Maximum number of peers that a member tracks while it repairs its corrupt files. The limit exists only so that the
/// member lists that peers send cannot add entries without bound.
const CONTACTS_MAX: usize = 64;

/// A peer's response to the latest poll by the member under repair.
#[derive(Debug, Default)]
pub(super) enum Reply {
    #[default]
    None,
    Answer(Box<Answer>),
    /// The peer is Go etcd, which does not know the repair protocol. Holds its member list, which is empty until it has
    /// been fetched.
    Go(Vec<peer::Member>),
}

impl Reply {
    fn members(&self) -> &[peer::Member] {
        match self {
            Reply::Answer(answer) => &answer.members,
            Reply::Go(members) => members,
            Reply::None => &[],
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Contact {
    pub member: peer::Member,
    pub reply: Reply,
    /// When the request that `reply` answers was sent.
    pub reply_asked_at: Time,
    /// What the member under repair will ask this peer to do in its next query, such as to send a snapshot.
    pub wish: Option<Wish>,
    /// The voter to which the next query asks this peer to transfer its leadership.
    pub successor: Option<MemberId>,
    in_flight: Poll<()>,
    asked_at: Time,
    next_at: Time,
}

impl Contact {
    pub fn answer(&self) -> Option<&Answer> {
        if let Reply::Answer(answer) = &self.reply { Some(answer) } else { None }
    }

    pub fn is_go(&self) -> bool {
        matches!(self.reply, Reply::Go(_))
    }

    /// True if a member under repair may copy this peer's database: the peer has reported it as healthy, or is Go etcd.
    pub fn is_intact(&self) -> bool {
        self.is_go() || self.answer().is_some_and(|answer| answer.can_offer)
    }

    /// True if no request to this peer is queued or in flight, so that `reply` answers the last thing that the peer was asked.
    pub fn is_settled(&self) -> bool {
        self.wish.is_none() && self.in_flight.is_complete()
    }

    pub fn name(&self) -> String {
        match &self.member {
            peer::Member { name, .. } if !name.is_empty() => name.clone(),
            peer::Member { peer_urls, .. } => peer_urls.join(","),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Contacts(pub Vec<Contact>);

/// The member as `GET /members` lists it.
pub fn of_member(member: &state::member::Member) -> peer::Member {
    peer::Member {
        id: member.id,
        peer_urls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        name: member.attributes.name.clone(),
        client_urls: member.attributes.client_urls.clone(),
    }
}

impl Contacts {
    pub fn get(&self, id: MemberId) -> Option<&Contact> {
        self.0.iter().find(|contact| contact.member.id == id)
    }

    pub fn get_mut(&mut self, id: MemberId) -> Option<&mut Contact> {
        self.0.iter_mut().find(|contact| contact.member.id == id)
    }

    pub fn answers(&self) -> impl Iterator<Item = &Answer> {
        self.0.iter().filter_map(Contact::answer)
    }

    /// The member list of each peer that has sent one.
    pub fn member_lists(&self) -> impl Iterator<Item = &[peer::Member]> {
        self.0.iter().map(|contact| contact.reply.members()).filter(|members| !members.is_empty())
    }

    /// The peer URLs of the local member, whose ID is `own`, according to a peer's member list.
    pub fn listed_urls(&self, own: MemberId) -> Option<&[String]> {
        let mut listed = self.member_lists().flatten();
        listed.find(|member| member.id == own).map(|member| &member.peer_urls[..])
    }

    /// Adds the members that are not known yet. Unlike [`Contacts::learn`], it updates none, because `members` may be stale.
    pub fn learn_new(&mut self, mut members: Vec<peer::Member>, own: MemberId, out: &mut Outputs) {
        members.retain(|member| self.get(member.id).is_none());
        self.learn(members, own, out);
    }

    /// Adds or updates the peers in `members`, and tells the transport about the new ones.
    pub fn learn(&mut self, members: Vec<peer::Member>, own: MemberId, out: &mut Outputs) {
        let mut introduced = Vec::new();
        for member in members {
            // ID 0 stands for a peer of which only the URLs are known. A member with a real ID and one of those URLs replaces it.
            let shares_url =
                |known: &peer::Member| known.peer_urls.iter().any(|url| member.peer_urls.contains(url));
            if member.id == MemberId::NONE && self.0.iter().any(|contact| shares_url(&contact.member)) {
                continue;
            }
            self.0.retain(|contact| contact.member.id != MemberId::NONE || !shares_url(&contact.member));

            let has_room = self.0.len() < CONTACTS_MAX;
            let known = if member.id == MemberId::NONE { None } else { self.get_mut(member.id) };
            match known {
                Some(contact) => contact.member = member,
                None if member.id != own && has_room => {
                    if member.id != MemberId::NONE {
                        introduced.push(member.clone());
                    }
                    self.0.push(Contact { member, ..Contact::default() });
                }
                None => {}
            }
        }

        if !introduced.is_empty() {
            out.events.push(Event::Introduce(introduced));
        }
    }

    pub fn poll(&mut self, step: Step, cx: &Context<'_>, out: &mut Outputs) {
        let member::Settings { cluster_id, member_id, election_ms, request_timeout_ms, .. } =
            *cx.member.settings();
        let is_due = |contact: &&mut Contact| contact.in_flight.is_complete() && cx.now >= contact.next_at;

        for contact in self.0.iter_mut().filter(is_due) {
            let query = Query {
                cluster_id,
                member_id,
                step,
                wish: contact.wish.take(),
                successor: contact.successor.take(),
            };
            let urls = &contact.member.peer_urls;
            let timeout_ms = request_timeout_ms / 2;
            let token = match contact.is_go() {
                true => out.request(urls, "GET", "/members", String::new(), timeout_ms),
                false => out.request(urls, "POST", PATH, call::http::json_text(&query), timeout_ms),
            };

            contact.in_flight.add((), token);
            contact.asked_at = cx.now;
            contact.next_at = cx.now + election_ms / POLLS_PER_TIMEOUT;
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, cx: &Context<'_>, out: &mut Outputs) {
        let Some(contact) =
            self.0.iter_mut().find_map(|contact| contact.in_flight.take(token).map(|()| contact))
        else {
            return;
        };

        let settings = cx.member.settings();
        let cluster = response.as_ref().ok().and_then(|response| response.header("X-Etcd-Cluster-ID"));
        let reply = match response {
            Ok(_) if contact.is_go() => {
                let is_own_cluster = cluster == Some(&notation::hex(settings.cluster_id));
                if is_own_cluster { status::parse(response).map(Reply::Go) } else { None }
            }
            Ok(received) if received.status == 404 => Some(Reply::Go(Vec::new())),
            // Ignore an answer with another member ID: a new member may have taken over the address of a removed one.
            _ => status::parse(response)
                .filter(|answer: &Answer| [MemberId::NONE, answer.member_id].contains(&contact.member.id))
                .map(|answer| Reply::Answer(Box::new(answer))),
        };

        contact.reply = reply.unwrap_or_default();
        contact.reply_asked_at = contact.asked_at;

        let members = contact.reply.members().to_vec();
        self.learn(members, settings.member_id, out);
    }

    /// Builds the log message for a repair that finds no healthy majority: the condition of each peer, and what an
    /// operator can do.
    pub fn describe_lack_of_majority(&self) -> String {
        let describe = |contact: &Contact| {
            let condition = match &contact.reply {
                Reply::None => "does not answer",
                Reply::Answer(answer) if answer.step == Some(Step::FetchesDatabase) => {
                    "has a corrupted database"
                }
                Reply::Answer(answer) if answer.step.is_some() => "has a corrupted WAL",
                Reply::Answer(_) | Reply::Go(_) => "answers",
            };
            format!("{} {condition}", contact.name())
        };

        format!(
            "the other members show no intact majority with a leader ({}). An election ends this wait; otherwise start \
             them or repair the network. Only if a majority is corrupted or lost for good, use `quorate restore`",
            self.0.iter().map(describe).collect::<Vec<_>>().join(", ")
        )
    }
}
