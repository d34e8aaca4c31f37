//! A damaged member's view of the other members. It asks each of them a few times per election timeout.

use super::protocol::{Answer, PATH, Query, Step, Wish};
use crate::{Context, Event, Outputs, Response, status};
use call::peer;
use units::{MemberId, Time};

const POLLS_PER_TIMEOUT: u64 = 4;
/// Maximum number of contacts. It only bounds what the member lists of others can add.
const CONTACTS_MAX: usize = 64;

/// A contact's response to the last request.
#[derive(Debug, Default)]
pub(super) enum Reply {
    #[default]
    None,
    Answer(Box<Answer>),
    /// The contact is Go etcd or an earlier build, which know nothing of repairs. This is its member list, which is
    /// empty until it has been asked.
    Legacy(Vec<peer::Member>),
}

impl Reply {
    fn members(&self) -> &[peer::Member] {
        match self {
            Reply::Answer(answer) => &answer.members,
            Reply::Legacy(members) => members,
            Reply::None => &[],
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Contact {
    pub member: peer::Member,
    pub reply: Reply,
    /// The time of the request that `reply` answers.
    pub reply_asked_at: Time,
    /// The wish to send with the next query.
    pub wish: Option<Wish>,
    /// The successor to name in the next query.
    pub successor: Option<MemberId>,
    in_flight: Option<u64>,
    asked_at: Time,
    next_at: Time,
}

impl Contact {
    pub fn answer(&self) -> Option<&Answer> {
        if let Reply::Answer(answer) = &self.reply { Some(answer) } else { None }
    }

    pub fn is_legacy(&self) -> bool {
        matches!(self.reply, Reply::Legacy(_))
    }

    /// True if the contact has a database that it serves.
    pub fn is_intact(&self) -> bool {
        self.is_legacy() || self.answer().is_some_and(|answer| answer.can_offer)
    }

    /// True if `reply` already shows the effect of every wish.
    pub fn is_settled(&self) -> bool {
        self.wish.is_none() && self.in_flight.is_none()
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

pub(super) fn of_member(member: &state::member::Member) -> peer::Member {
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

    /// The members, as each contact that has named any lists them.
    pub fn member_lists(&self) -> impl Iterator<Item = &[peer::Member]> {
        self.0.iter().map(|contact| contact.reply.members()).filter(|members| !members.is_empty())
    }

    /// The peer URLs of the member `own`, as a contact lists them.
    pub fn listed_urls(&self, own: MemberId) -> Option<&[String]> {
        let mut listed = self.member_lists().flatten();
        listed.find(|member| member.id == own).map(|member| &member.peer_urls[..])
    }

    /// Like [`Contacts::learn`], for a list that may be older than what is known.
    pub fn learn_new(&mut self, mut members: Vec<peer::Member>, own: MemberId, out: &mut Outputs) {
        members.retain(|member| self.get(member.id).is_none());
        self.learn(members, own, out);
    }

    /// Adds or updates contacts, and introduces new ones to the transport.
    pub fn learn(&mut self, members: Vec<peer::Member>, own: MemberId, out: &mut Outputs) {
        let mut introduced = Vec::new();
        for member in members {
            // ID 0 stands for a peer of which only the URLs are known. It gives way to a member with one of those
            // URLs.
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
        let is_due = |contact: &&mut Contact| contact.in_flight.is_none() && cx.now >= contact.next_at;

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
            let token = match contact.is_legacy() {
                true => out.request(urls, "GET", "/members", String::new(), timeout_ms),
                false => out.request(urls, "POST", PATH, call::http::json_text(&query), timeout_ms),
            };

            contact.in_flight = Some(token);

            contact.asked_at = cx.now;
            contact.next_at = cx.now + election_ms / POLLS_PER_TIMEOUT;
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, cx: &Context<'_>, out: &mut Outputs) {
        let Some(contact) = self.0.iter_mut().find(|contact| contact.in_flight == Some(token)) else {
            return;
        };

        let settings = cx.member.settings();
        let cluster = response.as_ref().ok().and_then(|response| response.header("X-Etcd-Cluster-ID"));
        let reply = match response {
            Ok(_) if contact.is_legacy() => {
                let is_own_cluster = cluster == Some(&notation::hex(settings.cluster_id));
                if is_own_cluster { status::parse(response).map(Reply::Legacy) } else { None }
            }
            Ok(received) if received.status == 404 => Some(Reply::Legacy(Vec::new())),
            // A successor may have taken over the address of a removed member.
            _ => status::parse(response)
                .filter(|answer: &Answer| [MemberId::NONE, answer.member_id].contains(&contact.member.id))
                .map(|answer| Reply::Answer(Box::new(answer))),
        };

        contact.in_flight = None;
        contact.reply = reply.unwrap_or_default();
        contact.reply_asked_at = contact.asked_at;

        let members = contact.reply.members().to_vec();
        self.learn(members, settings.member_id, out);
    }

    /// Explains why no intact majority helps, and names the way out.
    pub fn describe_lack_of_majority(&self) -> String {
        let describe = |contact: &Contact| {
            let condition = match &contact.reply {
                Reply::None => "does not answer",
                Reply::Answer(answer) if answer.step == Some(Step::FetchesDatabase) => {
                    "has a damaged database"
                }
                Reply::Answer(answer) if answer.step.is_some() => "has a damaged log",
                Reply::Answer(_) | Reply::Legacy(_) => "answers",
            };
            format!("{} {condition}", contact.name())
        };

        format!(
            "the other members show no intact majority with a leader ({}). An election ends this wait; otherwise start \
             them or repair the network. Only if a majority is damaged or lost for good, use `quorate restore`",
            self.0.iter().map(describe).collect::<Vec<_>>().join(", ")
        )
    }
}
