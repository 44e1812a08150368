//! What clients keep on this member, by user, tenant, host and connection: where all is used up, it says who has to give way.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};

use coffer_memory::Consumer;

use super::Client;

/// One step of the path to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Group {
    Consumer(Consumer),
    Host(Option<IpAddr>),
    Connection(Option<SocketAddr>),
}

impl Group {
    /// The path to the host of a client whose request is running. That request determines the tenant, and without a
    /// login the user.
    pub fn host_of(client: &Client) -> [Self; 3] {
        let consumer = Consumer::current();
        let user =
            if client.user.is_some() { Consumer::user(client.user) } else { consumer.without_tenant() };
        [Self::Consumer(user), Self::Consumer(consumer), Self::Host(client.host())]
    }

    /// The path to the connection of a client, whatever databases it uses.
    pub fn connection_of(client: &Client) -> [Self; 3] {
        [
            Self::Consumer(Consumer::user(client.user)),
            Self::Host(client.host()),
            Self::Connection(client.address),
        ]
    }
}

/// A tree of groups whose leaves have entries, each with a weight and a number that gives its age.
pub struct Ledger<T> {
    total: usize,
    groups: HashMap<Group, Self>,
    entries: BTreeMap<u64, (usize, T)>,
}

impl<T> Default for Ledger<T> {
    fn default() -> Self {
        Self { total: 0, groups: HashMap::new(), entries: BTreeMap::new() }
    }
}

impl<T> Ledger<T> {
    /// The weight of all entries.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Adds an entry with a new number, unless it weighs nothing.
    pub fn add(&mut self, path: &[Group], number: u64, weight: usize, value: T) {
        self.total += weight;
        match path.split_first() {
            _ if weight == 0 => {}
            Some((group, rest)) => self.groups.entry(*group).or_default().add(rest, number, weight, value),
            None => drop(self.entries.insert(number, (weight, value))),
        }
    }

    /// Removes an entry, and returns its weight.
    pub fn remove(&mut self, path: &[Group], number: u64) -> usize {
        let weight = match path.split_first() {
            Some((group, rest)) => {
                let Some(inner) = self.groups.get_mut(group) else { return 0 };
                let weight = inner.remove(rest, number);
                if inner.total == 0 {
                    self.groups.remove(group);
                }
                weight
            }
            None => self.entries.remove(&number).map_or(0, |(weight, _)| weight),
        };
        self.total -= weight;
        weight
    }

    /// The heaviest of its groups.
    pub fn heaviest(&self) -> Option<&Self> {
        self.groups.values().max_by_key(|group| group.total)
    }

    /// The entries at the end of the heaviest path, with their weights; the oldest first.
    pub fn heaviest_entries(&self) -> impl Iterator<Item = &(usize, T)> {
        let path = std::iter::successors(Some(self), |group| group.heaviest());
        path.last().unwrap_or(self).entries.values()
    }

    /// The oldest entry of all its groups, with its number.
    pub fn oldest(&self) -> Option<(u64, &T)> {
        let own = self.entries.first_key_value().map(|(number, (_, value))| (*number, value));
        self.groups.values().filter_map(Self::oldest).chain(own).min_by_key(|(number, _)| *number)
    }

    /// The first group along `path` that is heavier than the client's own.
    pub fn heavier_than(&self, path: &[Group]) -> Option<&Self> {
        let (group, rest) = path.split_first()?;
        let own = self.groups.get(group)?;
        self.heaviest().filter(|other| other.total > own.total).or_else(|| own.heavier_than(rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(user: u8, host: u8, port: u16) -> [Group; 3] {
        let address = Some(([10, 0, 0, host], port).into());
        Group::connection_of(&Client { user: Some([user; 32]), address, ..Client::default() })
    }

    #[test]
    fn users_are_compared_first_then_their_hosts_and_then_connections() {
        let mut ledger = Ledger::default();
        let entries = [(path(1, 1, 1), 3), (path(1, 1, 2), 1), (path(1, 2, 1), 2), (path(2, 1, 1), 5)];
        for (number, (path, weight)) in (0..).zip(&entries) {
            ledger.add(path, number, *weight, number);
        }
        let gives_way = |path: [Group; 3]| Some(ledger.heavier_than(&path)?.heaviest_entries().next()?.1);
        assert_eq!(entries.map(|(path, _)| gives_way(path)), [None, Some(0), Some(0), Some(0)]);
        assert_eq!((ledger.total(), ledger.oldest()), (11, Some((0, &0))));
        for (number, (path, weight)) in (0..).zip(&entries) {
            assert_eq!([ledger.remove(path, number), ledger.remove(path, number)], [*weight, 0]);
        }
        assert!(ledger.total() == 0 && ledger.groups.is_empty());
    }
}
