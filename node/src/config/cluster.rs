//! `[cluster]`: which replica set this is, and which member of it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use coffer_keyring::{ClusterId, MemberId};
use coffer_storage::Features;
use serde::{Deserialize, Serialize};

use super::problems::Problems;

/// Most members that a replica set may have: the Raft paper's groups are small, and every write goes to all.
const MAX_MEMBERS: usize = 15;

/// More ids than members: those that joined and left over the years may all be named, since no id is used again.
const MAX_ROUTES: usize = 1024;

/// Which replica set this is, and which member of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSection {
    /// A UUID, the same for all members; it is part of every encryption context. `cofferd init` makes one.
    pub id: String,
    /// The name that MongoDB clients know the replica set by, the same for all members; empty: the id.
    pub name: String,
    /// This member's number, from 1; never used for another member, not even after this one is gone.
    pub member_id: u64,
    /// The members of the first start. Later the replica set stores its members, and these are only used to find peers.
    pub members: Vec<MemberAddress>,
    /// Where this member reaches a peer, by its id, where that is not the address that the replica set knows.
    #[serde(with = "by_id")]
    pub routes: BTreeMap<u64, String>,
    /// Whether the addresses in `members` replace those that the replica set has stored.
    pub moved: bool,
    /// Whether this member may found a new replica set if its data directory is empty.
    pub may_found: bool,
    /// A directory outside the data volume, in which the member notes that it has data; empty: none.
    pub marker_dir: PathBuf,
    /// The release that stays in force after an upgrade, such as 0.4.0; empty: none.
    pub hold_release: String,
}

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            id: String::new(),
            name: String::new(),
            member_id: 0,
            members: Vec::new(),
            routes: BTreeMap::new(),
            moved: false,
            may_found: true,
            marker_dir: PathBuf::new(),
            hold_release: String::new(),
        }
    }
}

/// A member and its address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberAddress {
    /// The member's number.
    pub id: u64,
    /// `host:port`, for clients and peers.
    pub address: String,
}

impl ClusterSection {
    /// The cluster id; checked before.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        ClusterId::parse(&self.id).ok()
    }

    /// This member's id.
    pub fn member_id(&self) -> MemberId {
        MemberId(self.member_id)
    }

    /// Where this member is reached, if it is one of the first start.
    pub fn own_address(&self) -> Option<&str> {
        self.members.iter().find(|member| member.id == self.member_id).map(|member| member.address.as_str())
    }

    /// The addresses in `members`, by id.
    pub fn addresses(&self) -> BTreeMap<u64, String> {
        self.members.iter().map(|member| (member.id, member.address.clone())).collect()
    }

    /// The addresses, by id, that this member dials instead of the stored ones: `routes`, and after a move also `members`.
    pub fn routes(&self) -> BTreeMap<u64, String> {
        let mut routes = if self.moved { self.addresses() } else { BTreeMap::new() };
        routes.extend(self.routes.clone());
        routes
    }

    /// The features of `hold_release`; `None` if no release is held.
    pub fn held_features(&self) -> Option<Features> {
        Features::SUPPORTED.into_iter().find(|features| features.release() == self.hold_release)
    }

    /// Notes what is wrong.
    pub(super) fn check(&self, problems: &mut Problems) {
        if self.id.is_empty() {
            problems.add("cluster.id", "required: `cofferd init` creates a configuration with a new one");
        } else if let Err(error) = ClusterId::parse(&self.id) {
            problems.add("cluster.id", error);
        }
        problems.unless(
            self.name.len() <= 64
                && self.name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)),
            "cluster.name",
            "use at most 64 letters, digits, hyphens, underscores and dots",
        );
        problems.unless(self.member_id > 0, "cluster.member_id", "required: member ids start at 1");
        problems.unless(
            self.members.len() <= MAX_MEMBERS,
            "cluster.members",
            format_args!("the limit is {MAX_MEMBERS} members"),
        );
        let mut ids = BTreeSet::new();
        let mut addresses = BTreeSet::new();
        for member in &self.members {
            problems.unless(member.id > 0, "cluster.members", "a member id must be at least 1");
            problems.unless(
                ids.insert(member.id),
                "cluster.members",
                format_args!("duplicate member {}", member.id),
            );
            problems.unless(
                addresses.insert(&member.address),
                "cluster.members",
                format_args!("two members have the address {}", member.address),
            );
            if let Err(error) = check_address(&member.address) {
                problems.add("cluster.members", error);
            }
        }
        self.check_routes(problems);
        let [previous, own] = Features::SUPPORTED.map(Features::release);
        problems.unless(
            self.hold_release.is_empty() || self.held_features().is_some(),
            "cluster.hold_release",
            format_args!(
                "this program can hold only {previous} or {own}. If the replica set holds an earlier release, start {previous} again, \
                 run `coffer member finish-upgrade`, and remove this option from all members"
            ),
        );
    }

    fn check_routes(&self, problems: &mut Problems) {
        const KEY: &str = "cluster.routes";
        problems.unless(
            self.routes.len() <= MAX_ROUTES,
            KEY,
            format_args!("too many routes: {}; the limit is {MAX_ROUTES}", self.routes.len()),
        );
        for (id, address) in &self.routes {
            problems.unless(*id > 0, KEY, "a member id must be at least 1");
            problems.unless(
                *id == 0 || *id != self.member_id,
                KEY,
                format_args!("remove member {id}: this is the member itself"),
            );
            if let Err(error) = check_address(address) {
                problems.add(KEY, error);
            }
        }
    }
}

/// Maps whose keys are members' ids. Keys of TOML are text, also those that look like numbers, and not every layer of the
/// configuration is read by a deserializer that takes them for numbers.
pub(super) mod by_id {
    use std::collections::BTreeMap;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(map: &BTreeMap<u64, String>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(map.iter().map(|(id, value)| (id.to_string(), value)))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<u64, String>, D::Error> {
        let texts = BTreeMap::<String, String>::deserialize(from)?;
        let parse = |(key, value): (String, String)| match key.parse::<u64>() {
            // Written otherwise (`02`), one member could be there twice.
            Ok(id) if id.to_string() == key => Ok((id, value)),
            _ => {
                let shown: String = key.chars().take(64).collect();
                Err(D::Error::custom(format_args!("invalid member id `{shown}`: use a number starting at 1")))
            }
        };
        texts.into_iter().map(parse).collect()
    }
}

/// Checks the shape of `host:port`; the port is not 0.
pub(super) fn check_address(address: &str) -> Result<(), String> {
    let refuse = |why| {
        let shown: String = address.chars().take(128).collect();
        Err(format!("invalid address `{shown}` ({why}): use host:port, such as 10.0.0.1:27101"))
    };
    let Some((host, port)) = address.rsplit_once(':') else { return refuse("it has no port") };
    if host.is_empty() {
        return refuse("it has no host");
    }
    if host.contains(':') && !(host.starts_with('[') && host.ends_with(']')) {
        return refuse("an IPv6 address must be in brackets");
    }
    if host.contains(|c: char| c.is_whitespace() || c == '/') {
        return refuse("a host can't contain spaces or slashes");
    }
    match port.parse::<u16>() {
        Ok(0) | Err(_) => refuse("its port is not 1 to 65535"),
        Ok(_) => Ok(()),
    }
}
