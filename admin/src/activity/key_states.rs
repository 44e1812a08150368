//! What becomes of a project's keys in KMS. Disabling one that only backups need stops no member, so no audit log has it.

use std::collections::BTreeMap;

use coffer_client::inventory::{DELETED, KeyReplica};

use crate::alerts::{Book, Condition};
use crate::model::{Holdings, Project};

/// The one state that is no news, and in no report.
pub const ENABLED: &str = "Enabled";

/// By ARN: the last known state, and the backups that it doesn't open.
pub fn of(project: &Project, book: &Book) -> Holdings {
    let lists = project.clusters.keys().filter_map(|cluster| book.inventory(*cluster));
    let mut replicas: Vec<&KeyReplica> =
        lists.flat_map(|list| &list.0.keys).flat_map(|key| &key.replicas).collect();
    replicas.retain(|replica| !replica.state.is_empty());
    // Clusters share keys, and the latest look counts.
    replicas.sort_by_key(|replica| replica.state_ms);
    let state = |replica: &KeyReplica| match replica.state.as_str() {
        DELETED => "absent from KMS".to_owned(),
        state => state.to_owned(),
    };
    let mut all: BTreeMap<_, _> =
        replicas.into_iter().map(|one| (one.arn.clone(), vec![state(one)])).collect();
    for cluster in project.clusters.values() {
        let refusals = book.open_of(cluster.id, Condition::BACKUP_KEY_UNUSABLE);
        for key in refusals.map(|alert| &alert.condition.subject).filter(|key| !key.is_empty()) {
            let state = format!("unusable for the backups of {} (CK0083)", cluster.name);
            all.entry(key.clone()).or_default().push(state);
        }
    }
    all
}

/// The texts of events for what is new. A key that is no longer listed is no news: nobody has seen it enabled.
pub(super) fn news(before: &Holdings, current: &Holdings) -> Vec<String> {
    let mut texts = Vec::new();
    for (key, states) in current {
        let is_new = |state: &&String| before.get(key).map_or(*state != ENABLED, |had| !had.contains(state));
        texts.extend(states.iter().filter(is_new).map(|state| format!("Saw that the key {key} is {state}")));
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_a_state_is_news_once() {
        let has = |state: &str| Holdings::from([("K".to_owned(), vec![state.to_owned()])]);
        let looks =
            [Holdings::new(), has(ENABLED), has("Disabled"), has("Disabled"), has(ENABLED), Holdings::new()];
        let texts: Vec<_> = looks.windows(2).flat_map(|pair| news(&pair[0], &pair[1])).collect();
        assert_eq!(texts, ["Saw that the key K is Disabled", "Saw that the key K is Enabled"]);
    }
}
