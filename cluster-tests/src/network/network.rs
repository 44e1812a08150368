//! All links.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::Context;
use tokio::task::JoinSet;

use super::connection::Ways;
use super::link::Link;
use super::listener::{Addresses, listen};
use super::{LinkCounts, LinkState, Passage};

/// Ids for which a member gets routes: as many as `cluster.routes` allows. Ids are never reused, so a run that keeps
/// replacing members reaches high ones.
const MOST_ROUTES: u64 = 1024;

/// The network between the members of a replica set: a directed link for each ordered pair of places. There are more
/// ids than places: a member's place is its id modulo their number; [`Network::same_place`] compares two members.
#[derive(Debug)]
pub struct Network {
    ids: BTreeSet<u64>,
    links: BTreeMap<(u64, u64), Arc<Link>>,
    ports: BTreeMap<(u64, u64), u16>,
    addresses: Addresses,
    // They end when the network is dropped.
    _listeners: JoinSet<()>,
}

impl Network {
    /// Creates open links between the places 1 to `places`, each with its own listener on a port chosen by the kernel:
    /// a port that stays bound can't be taken while a member restarts. Members get the routes to future members at
    /// their start. Runs on the caller's runtime.
    ///
    /// # Errors
    /// If no port is available.
    pub async fn start(places: u64, seed: u64) -> anyhow::Result<Self> {
        let ids: BTreeSet<u64> = (1..=places.max(2)).collect();
        let pairs: Vec<(u64, u64)> = ids
            .iter()
            .flat_map(|from| ids.iter().map(move |to| (*from, *to)))
            .filter(|(a, b)| a != b)
            .collect();
        let link = |(from, to): (u64, u64)| {
            // Each pair has its own random numbers, independent of the traffic on others.
            Arc::new(Link::new(seed ^ (from << 32 | to).wrapping_mul(0x9e37_79b9_7f4a_7c15)))
        };
        let links: BTreeMap<_, _> = pairs.iter().map(|pair| (*pair, link(*pair))).collect();
        let addresses = Addresses::default();
        let mut ports = BTreeMap::new();
        let mut listeners = JoinSet::new();
        for (from, to) in pairs {
            let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
                .await
                .with_context(|| format!("a port for the link from {from} to {to}"))?;
            ports.insert((from, to), listener.local_addr().context("the port of a listener")?.port());
            let ways = Ways { there: links[&(from, to)].clone(), back: links[&(to, from)].clone() };
            listeners.spawn(listen(listener, to, ways, addresses.clone()));
        }
        Ok(Self { ids, links, ports, addresses, _listeners: listeners })
    }

    /// Sets the address of member `id`. Until then, connections to it are reset.
    pub fn know(&self, id: u64, address: &str) {
        let mut addresses = self.addresses.write();
        addresses.insert(self.place(id), address.to_owned());
    }

    /// The addresses at which member `from` reaches the others, including future ones, for its `cluster.routes`.
    pub fn routes(&self, from: u64) -> BTreeMap<u64, String> {
        let here = self.place(from);
        let way = |to: u64| {
            let port = self.ports.get(&(here, self.place(to)))?;
            Some((to, format!("127.0.0.1:{port}")))
        };
        (1..=MOST_ROUTES).filter_map(way).collect()
    }

    fn link(&self, from: u64, to: u64) -> &Link {
        let pair = (self.place(from), self.place(to));
        self.links.get(&pair).unwrap_or_else(|| panic!("no link from {from} to {to}"))
    }

    /// All places.
    pub fn places(&self) -> &BTreeSet<u64> {
        &self.ids
    }

    /// The place of member `id`. Functions that take an id also accept a place.
    pub fn place(&self, id: u64) -> u64 {
        (id.max(1) - 1) % self.ids.len() as u64 + 1
    }

    /// Whether two members share a place: they must not be in the replica set at the same time.
    pub fn same_place(&self, one: u64, other: u64) -> bool {
        self.place(one) == self.place(other)
    }

    /// Sets the state of the link from one member to another.
    ///
    /// # Panics
    /// If there is no such link.
    pub fn set(&self, from: u64, to: u64, state: LinkState) {
        self.link(from, to).set(state);
    }

    /// Changes the state of the link from one member to another.
    ///
    /// # Panics
    /// If there is no such link.
    pub fn change(&self, from: u64, to: u64, change: impl FnOnce(LinkState) -> LinkState) {
        let link = self.link(from, to);
        link.set(change(link.state()));
    }

    /// Sets the quality of the links to and from `id`, or of all if it is `None`; open and cut links stay as they are.
    pub fn set_quality(&self, id: Option<u64>, quality: LinkState) {
        let place = id.map(|id| self.place(id));
        for ((from, to), link) in &self.links {
            if place.is_none_or(|place| place == *from || place == *to) {
                link.set(link.state().with_quality_of(quality));
            }
        }
    }

    /// The state of the link from one member to another.
    ///
    /// # Panics
    /// If there is no such link.
    pub fn state(&self, from: u64, to: u64) -> LinkState {
        self.link(from, to).state()
    }

    /// The traffic on the link from one member to another.
    ///
    /// # Panics
    /// If there is no such link.
    pub fn counts(&self, from: u64, to: u64) -> LinkCounts {
        self.link(from, to).counts()
    }

    /// Cuts the links between two members, in both directions.
    ///
    /// # Panics
    /// If there is no such link.
    pub fn cut(&self, one: u64, other: u64) {
        for (from, to) in [(one, other), (other, one)] {
            self.change(from, to, |state| state.with_passage(Passage::Cut));
        }
    }

    /// Isolates a member from all others, including future ones.
    pub fn isolate(&self, id: u64) {
        let here = self.place(id);
        for other in self.ids.iter().filter(|other| **other != here) {
            self.cut(here, *other);
        }
    }

    /// Cuts the links between members of different groups. All other links stay unchanged.
    pub fn partition(&self, groups: &[Vec<u64>]) {
        for (at, group) in groups.iter().enumerate() {
            for other in groups[at + 1..].iter().flatten() {
                for one in group {
                    self.cut(*one, *other);
                }
            }
        }
    }

    /// Opens all links; their quality stays unchanged.
    pub fn reopen(&self) {
        for link in self.links.values() {
            if link.state().passage != Passage::Open {
                link.set(link.state().with_passage(Passage::Open));
            }
        }
    }

    /// Removes delay, loss and limits from all links; open and cut links stay as they are.
    pub fn clear(&self) {
        for link in self.links.values() {
            let cleared = link.state().with_quality_of(LinkState::OPEN);
            if link.state() != cleared {
                link.set(cleared);
            }
        }
    }

    /// Opens all links, with normal quality.
    pub fn heal(&self) {
        for link in self.links.values() {
            if link.state() != LinkState::OPEN {
                link.set(LinkState::OPEN);
            }
        }
    }
}
