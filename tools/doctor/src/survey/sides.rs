//! Divides the members into sides that hold different data.

use super::{Member, Position, Survey};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    Hashes,
    Revisions,
    /// A member reports that a majority has contradicted it.
    Reports,
}

impl Survey {
    /// Returns two sides or more, the largest first. A member that the evidence does not cover is on no side.
    pub(crate) fn sides(&self) -> Option<(Evidence, Vec<Vec<&Member>>)> {
        [
            (Evidence::Hashes, self.hash_groups().into_iter().map(|(_, members)| members).collect()),
            (Evidence::Revisions, self.revision_sides()),
            (Evidence::Reports, self.reported_sides()),
        ]
        .into_iter()
        .find(|(_, sides)| sides.len() > 1)
    }

    pub(crate) fn positions(&self) -> impl Iterator<Item = (&Member, &Position)> {
        self.answering().filter_map(|(member, answer)| Some((member, answer.position.as_ref()?)))
    }

    /// Empty if one log explains all revisions.
    pub(crate) fn revision_sides(&self) -> Vec<Vec<&Member>> {
        let mut sides: Vec<Vec<(&Member, &Position)>> = Vec::new();
        for (member, position) in self.positions() {
            // A member that lags may fit every side.
            if !self.positions().any(|(_, other)| other.contradicts(position)) {
                continue;
            }
            match sides.iter_mut().find(|side| !side.iter().any(|(_, other)| other.contradicts(position))) {
                Some(side) => side.push((member, position)),
                None => sides.push(vec![(member, position)]),
            }
        }

        sides.sort_by_key(|side| std::cmp::Reverse(side.len()));
        sides.into_iter().map(|side| side.into_iter().map(|(member, _)| member).collect()).collect()
    }

    fn reported_sides(&self) -> Vec<Vec<&Member>> {
        let (odd, mut rest): (Vec<&Member>, Vec<&Member>) =
            self.answering().map(|(member, _)| member).partition(|member| member.is_contradicted());
        rest.retain(|member| !member.is_learner);
        let odd = odd.into_iter().map(|member| vec![member]);
        [rest].into_iter().filter(|rest| !rest.is_empty()).chain(odd).collect()
    }
}
