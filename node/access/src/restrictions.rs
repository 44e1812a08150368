//! `authenticationRestrictions`: from and to which addresses a user may connect.

use std::collections::BTreeMap;
use std::net::IpAddr;

use coffer_proto::internal::v1::{AddressRanges, GrantedRole, Restriction};
use coffer_replica::Refusal;
use ipnet::IpNet;

use crate::grants::CustomRoles;
use crate::remote::Remote;
use crate::users::{UserName, Users};

impl Users {
    /// Whether the user exists, and a connection meets its restrictions and those of all its roles.
    pub fn admits(&self, name: &UserName, remote: &Remote) -> bool {
        let is_met = |one: &Restriction| {
            contains(one.client_source.as_ref(), Some(remote.address.ip()))
                && contains(one.server_address.as_ref(), remote.called.get().copied())
        };
        self.get(name).is_some_and(|user| {
            self.roles
                .restrictions(&user.roles)
                .into_values()
                .chain([user.restrictions.as_slice()])
                .all(|choices| choices.is_empty() || choices.iter().any(is_met))
        })
    }
}

impl CustomRoles {
    /// Those that the holder of `granted` must meet, by the databases and names of their roles.
    pub(crate) fn restrictions<'a>(
        &'a self,
        granted: &'a [GrantedRole],
    ) -> BTreeMap<(&'a str, &'a str), &'a [Restriction]> {
        self.inherited(granted)
            .filter_map(|role| self.get(role))
            .filter(|role| !role.restrictions.is_empty())
            .map(|role| ((role.database.as_str(), role.name.as_str()), role.restrictions.as_slice()))
            .collect()
    }
}

/// Refuses ranges that no address can be in.
pub fn check(restrictions: &[Restriction]) -> Result<(), Refusal> {
    let mut lists = restrictions.iter().flat_map(|one| one.client_source.iter().chain(&one.server_address));
    let are_valid = lists.all(|list| list.ranges.iter().all(|range| parse(range).is_some()));
    are_valid.then_some(()).ok_or_else(|| {
        Refusal::argument("clientSource and serverAddress take IP addresses and ranges such as 10.0.0.0/8")
    })
}

fn contains(list: Option<&AddressRanges>, address: Option<IpAddr>) -> bool {
    list.is_none_or(|list| {
        list.ranges
            .iter()
            .filter_map(|range| parse(range).zip(address))
            .any(|(range, address)| range.contains(&address.to_canonical()))
    })
}

fn parse(range: &str) -> Option<IpNet> {
    range.parse().ok().or_else(|| range.parse::<IpAddr>().ok().map(IpNet::from))
}
