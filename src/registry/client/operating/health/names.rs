//! Adds the members' names to text that identifies them by seat.

use std::collections::BTreeMap;

use super::Survey;
use crate::Client;
use crate::limits::MAX_MEMBER_NAME;
use torrens_core::committee::{ReplicaId, ReplicaSet};

/// How a [`ReplicaId`] starts when it is displayed.
const SEAT_PREFIX: &str = "replica-";

/// The names of the members, newcomers and former members of one epoch.
#[derive(Clone, Default, Debug)]
pub struct MemberNames {
    pub(super) by_peer_id: BTreeMap<ReplicaId, String>,
    /// By seat.
    pub(super) peer_ids: Vec<ReplicaId>,
}

impl Survey {
    /// The names by peer id, of which `suffices` accepts the reporters.
    pub(super) fn names(&self, suffices: impl Fn(ReplicaSet) -> bool) -> BTreeMap<ReplicaId, String> {
        let mut reporters = BTreeMap::<(u8, &String), ReplicaSet>::new();
        for (id, diagnosis) in self.diagnoses() {
            for (peer_id, name) in &diagnosis.names {
                reporters.entry((*peer_id, name)).or_default().insert(id);
            }
        }
        let printable = |name: &str| name.chars().filter(|c| !c.is_control()).take(MAX_MEMBER_NAME).collect();
        let accepted = reporters.into_iter().filter(|(_, reporters)| suffices(*reporters));
        accepted.map(|((peer_id, name), _)| (ReplicaId(peer_id), printable(name))).collect()
    }
}

impl Client {
    /// The names that f + 1 replicas report.
    #[doc(hidden)]
    pub async fn member_names(&self) -> MemberNames {
        let confirmed = |survey: &Survey| self.names_by_seat(survey.names(|it| survey.committee.is_kernel(it)));
        let is_complete = |names: MemberNames| names.peer_ids.iter().all(|id| names.of_peer(*id).is_some());
        confirmed(&self.survey_until(|survey| is_complete(confirmed(survey))).await)
    }

    /// The names that f + 1 replicas report in `survey`, or all that answered if those are fewer.
    #[doc(hidden)]
    pub fn names_in(&self, survey: &Survey) -> MemberNames {
        let all: ReplicaSet = survey.diagnoses().map(|(id, _)| id).collect();
        self.names_by_seat(survey.names(|reporters| reporters == all || survey.committee.is_kernel(reporters)))
    }

    fn names_by_seat(&self, by_peer_id: BTreeMap<ReplicaId, String>) -> MemberNames {
        MemberNames { by_peer_id, peer_ids: self.cluster.view(self.epoch()).peer_ids.clone() }
    }
}

impl MemberNames {
    pub fn of_peer(&self, peer_id: ReplicaId) -> Option<&str> {
        self.by_peer_id.get(&peer_id).map(String::as_str)
    }

    pub fn of_seat(&self, seat: ReplicaId) -> Option<&str> {
        self.of_peer(*self.peer_ids.get(seat.index())?)
    }

    /// Turns each `replica-1` into `replica-1 (Library)`, unless it has a name or is part of a path or host name.
    pub fn annotate(&self, text: &str) -> String {
        let (mut annotated, mut copied) = (String::new(), 0);
        for (start, _) in text.match_indices(SEAT_PREFIX) {
            let number = &text[start + SEAT_PREFIX.len()..];
            let (number, rest) = number.split_at(number.bytes().take_while(u8::is_ascii_digit).count());
            let starts_word = text[..start].chars().next_back().is_none_or(|c| c.is_whitespace() || c == '(');
            let after = rest.trim_start_matches(['.', ',', ':', ';', ')']);
            let ends_word = after.chars().next().is_none_or(char::is_whitespace) && !rest.starts_with(" (");
            let name = number.parse().ok().and_then(|seat| self.of_seat(ReplicaId(seat)));
            if let Some(name) = name.filter(|_| starts_word && ends_word) {
                let end = text.len() - rest.len();
                annotated += &format!("{} ({name})", &text[copied..end]);
                copied = end;
            }
        }
        annotated + &text[copied..]
    }
}
