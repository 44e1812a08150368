//! The tags of members, by which drivers select members, and by which the replica set knows its *standbys*.
//!
//! A standby is a learner whose tag `region` no voter has. A member whose tag `nodeType` is not `ELECTABLE`, such as `ANALYTICS`, is never
//! a standby. Both tags have the names that applications know from MongoDB Atlas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coffer_proto::internal::v1::{MemberTag, MemberTagsRecord};
use coffer_proto::{message, v1};
use coffer_storage::raft::{Membership, wire};
use coffer_storage::{Engine, StorageError, SystemKind};
use prost::Message;

use crate::error::ServiceError;
use crate::membership::{leading, members, refused};
use crate::refusal::Refusal;
use crate::serving::Serving;
use crate::system_records::{Expect, put};
use crate::time::Deadline;

/// The id of the record of tags. The record has the kind `Backup`, because a restored replica set has other members, and must not inherit the record.
const RECORD: &str = "memberTags";

/// A standby that is this many seconds behind is late: the leader raises an alert, and the standby fails a drill.
pub const LATE_SECONDS: u64 = 20;

/// The most tags of one member.
const MAX_TAGS: usize = 16;

/// The limit on the length of a tag's name and of its value.
const MAX_TEXT_BYTES: usize = 64;

/// The values of one member's tags, by name.
pub type Tags = BTreeMap<String, String>;

/// The tags of all members that have any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberTags(BTreeMap<u64, Tags>);

impl MemberTags {
    /// Reads the tags from this member's applied state. Also returns the condition for replacing the record.
    fn read(engine: &Engine) -> Result<(Self, Expect), StorageError> {
        let Some(stored) = engine.system().record(SystemKind::Backup, RECORD)? else {
            return Ok((Self::default(), Expect::Absent));
        };
        let record =
            wire::decode("the tags of members", &stored.value, |record: &MemberTagsRecord| record.format);
        let record =
            record.map_err(|source| StorageError::Record { instance: "admin".to_owned(), source })?;
        let mut tags = Self::default();
        for MemberTag { member_id, name, value } in record.tags {
            tags.0.entry(member_id).or_default().insert(name, value);
        }
        Ok((tags, Expect::Revision(stored.revision)))
    }

    fn encode(self) -> Vec<u8> {
        let of_member = |(member_id, tags): (u64, Tags)| {
            tags.into_iter().map(move |(name, value)| MemberTag { member_id, name, value })
        };
        MemberTagsRecord { format: wire::FORMAT, tags: self.0.into_iter().flat_map(of_member).collect() }
            .encode_to_vec()
    }

    /// Whether no member has any tag.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The tags of the member `id`.
    pub fn of(&self, id: u64) -> Tags {
        self.0.get(&id).cloned().unwrap_or_default()
    }

    /// The tag `region` of the member `id`.
    pub fn region(&self, id: u64) -> Option<&str> {
        self.0.get(&id)?.get("region").map(String::as_str)
    }

    /// The Regions of the voters in `membership`.
    pub fn home_regions(&self, membership: &Membership) -> BTreeSet<&str> {
        membership.voter_ids().filter_map(|id| self.region(id)).collect()
    }

    /// Checks that each voter in `membership` would be a standby after losing its vote. Otherwise a drill can't tell what would be lost with
    /// the home Region, and a switchover could not be reversed.
    ///
    /// # Errors
    /// A voter has no tag `region`, or is not electable.
    pub fn check_voters_have_regions(&self, membership: &Membership) -> Result<(), ServiceError> {
        match membership.voter_ids().find(|id| self.region(*id).is_none() || !self.is_electable(*id)) {
            Some(id) => Err(refused(format!(
                "member {id} votes, but is not tagged as an electable member of a Region: run `coffer member tags {id} region=REGION` first"
            ))),
            None => Ok(()),
        }
    }

    /// Whether a switchover may give the member `id` a vote.
    pub(crate) fn is_electable(&self, id: u64) -> bool {
        self.0.get(&id).and_then(|tags| tags.get("nodeType")).is_none_or(|kind| kind == "ELECTABLE")
    }

    /// The standbys in `membership`, each with its Region.
    pub fn standbys(&self, membership: &Membership) -> BTreeMap<u64, &str> {
        let home = self.home_regions(membership);
        // The Region of a voter is a home Region, so only learners remain.
        let electable = membership.nodes().map(|(id, _)| *id).filter(|id| self.is_electable(*id));
        electable
            .filter_map(|id| Some((id, self.region(id).filter(|region| !home.contains(region))?)))
            .collect()
    }
}

impl Serving {
    /// The tags as of the last [`Self::refresh_tags`]. Never reads the disk.
    pub fn tags(&self) -> Arc<MemberTags> {
        self.tags.lock().clone()
    }

    /// Reads and returns the tags in this member's applied state.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn refresh_tags(&self) -> Result<Arc<MemberTags>, ServiceError> {
        // Without this turn, an earlier read could replace a later one. Readers of the tags don't wait for the disk meanwhile.
        let _turn = self.refreshing_tags.lock();
        let (tags, _) = MemberTags::read(&self.engine).map_err(read_failed)?;
        let tags = Arc::new(tags);
        *self.tags.lock() = tags.clone();
        Ok(tags)
    }

    /// The second in which the entry after the log index `matched` was written, in milliseconds since 1970. `None` if this member has
    /// applied no such entry, or that entry has no date.
    pub fn date_after_ms(&self, matched: u64) -> Option<i64> {
        let databases = self.engine.databases();
        let time = (matched < databases.published_index()).then(|| databases.clock().time_of(matched + 1))?;
        time.is_dated().then(|| i64::from(time.timestamp().time) * 1000)
    }

    /// On a leader: for how many seconds the member `id` has lacked its oldest missing entry. `None` if that member has not answered in this
    /// term, and on other members.
    pub fn behind_seconds(&self, id: u64) -> Option<u64> {
        let matched = self.with_view(|view| view.matched(id))?;
        let behind_ms = self.date_after_ms(matched).map_or(0, |date_ms| self.now_ms() - date_ms);
        Some((behind_ms / 1000).max(0).cast_unsigned())
    }
}

fn read_failed(error: StorageError) -> ServiceError {
    ServiceError::from_storage("read the tags of members", &error)
}

/// Replaces the tags of the member `id`, and forgets the tags of former members.
///
/// # Errors
/// A tag is invalid, the member doesn't exist, or this member doesn't lead.
pub async fn set_tags(
    serving: &Serving,
    id: u64,
    tags: Tags,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    check(&tags)?;
    let metrics = leading(&serving.raft, deadline).await?;
    let membership = metrics.membership_config.membership();
    if membership.get_node(&id).is_none() {
        return Err(refused(format!("member {id} does not exist: add it first")));
    }
    let (mut all, expect) = MemberTags::read(&serving.engine).map_err(read_failed)?;
    all.0.insert(id, tags);
    all.0.retain(|id, _| membership.get_node(id).is_some());
    put(&serving.raft, SystemKind::Backup.number(), RECORD, expect, all.encode(), deadline.left()).await?;
    Ok(())
}

fn check(tags: &Tags) -> Result<(), Refusal> {
    let is_valid = |text: &String| {
        (1..=MAX_TEXT_BYTES).contains(&text.len())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    if tags.len() > MAX_TAGS {
        Err(Refusal::argument(format!("a member can have {MAX_TAGS} tags")))
    } else if !tags.keys().chain(tags.values()).all(is_valid) {
        Err(Refusal::argument(format!(
            "the name and the value of a tag have 1 to {MAX_TEXT_BYTES} letters, digits, hyphens and underscores"
        )))
    } else {
        Ok(())
    }
}

/// Lists the members with their tags, and with how far each is behind this leader.
///
/// # Errors
/// This member doesn't lead.
pub async fn describe_members(
    serving: &Serving,
    deadline: &Deadline,
) -> Result<Vec<v1::MemberDetails>, ServiceError> {
    let metrics = leading(&serving.raft, deadline).await?;
    let membership = metrics.membership_config.membership();
    let tags = serving.refresh_tags()?;
    let standbys = tags.standbys(membership);
    let describe = |member: v1::Member| {
        message!(v1::MemberDetails {
            tags: tags.of(member.id).into_iter().collect(),
            is_standby: standbys.contains_key(&member.id),
            behind_seconds: if member.id == metrics.id { Some(0) } else { serving.behind_seconds(member.id) },
            member: Some(member)
        })
    };
    Ok(members(membership).into_iter().map(describe).collect())
}

#[cfg(test)]
mod tests {
    use openraft::BasicNode;

    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn only_an_electable_learner_in_a_region_without_voters_is_a_standby() {
        let nodes = BTreeMap::from_iter((1..=5).map(|id| (id, BasicNode::new(format!("host:{id}")))));
        let membership = Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
        let all = MemberTags(BTreeMap::from([
            (1, tags(&[("region", "home")])),
            (2, tags(&[("region", "home")])),
            (3, tags(&[("region", "far")])),
            (4, tags(&[("region", "far"), ("nodeType", "ANALYTICS")])),
            (6, tags(&[("region", "far")])),
        ]));
        assert_eq!(all.standbys(&membership), BTreeMap::from([(3, "far")]));
    }

    #[test]
    fn a_tag_has_no_character_that_a_connection_string_would_need_escaped() {
        assert!(check(&tags(&[("region", "eu-west-1"), ("nodeType", "READ_ONLY")])).is_ok());
        for bad in [("", "a"), ("a", ""), ("a:b", "c"), ("a", "b,c"), ("$a", "b"), ("a", &"b".repeat(65))] {
            assert!(check(&tags(&[bad])).is_err(), "{bad:?}");
        }
        assert!(check(&(0..=MAX_TAGS).map(|number| (number.to_string(), "a".to_owned())).collect()).is_err());
    }
}
