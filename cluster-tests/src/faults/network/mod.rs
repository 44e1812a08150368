//! Faults of the network between members. They affect links, not processes; an unreachable member counts as down. They
//! require a replica set created with [`ClusterBuilder::network`](crate::ClusterBuilder::network).

mod bridge;
mod cut;
mod cut_one_way;
mod isolate_leader;
mod isolate_minority;
mod loss;
mod narrow;
mod refuse;
mod ring;
mod slow;

pub use bridge::NetworkBridge;
pub use cut::NetworkCut;
pub use cut_one_way::NetworkCutOneWay;
pub use isolate_leader::NetworkIsolateLeader;
pub use isolate_minority::NetworkIsolateMinority;
pub use loss::NetworkLoss;
pub use narrow::NetworkNarrow;
pub use refuse::NetworkRefuse;
pub use ring::NetworkRing;
pub use slow::NetworkSlow;

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand_chacha::ChaCha8Rng;

use super::{ClusterUnderTest, Fault, Injection, NetworkPart};
use crate::network::{LinkState, Network};

/// A fresh one of each.
pub fn network_faults() -> Vec<Box<dyn Fault>> {
    vec![
        Box::new(NetworkBridge),
        Box::new(NetworkCut),
        Box::new(NetworkCutOneWay),
        Box::new(NetworkIsolateLeader),
        Box::new(NetworkIsolateMinority),
        Box::new(NetworkLoss),
        Box::new(NetworkNarrow),
        Box::new(NetworkRefuse),
        Box::new(NetworkRing),
        Box::new(NetworkSlow),
    ]
}

/// Reserves one part of the network for `fault`. The error contains the reason if that fails.
fn take(field: &mut ClusterUnderTest, part: NetworkPart, fault: &'static str) -> Result<(), Injection> {
    if field.cluster.network().is_none() {
        return Err(Injection::Skipped("this replica set has no proxies between its members".to_owned()));
    }
    if !field.hold_network(part, fault) {
        return Err(Injection::Skipped("another fault is using this part of the network".to_owned()));
    }
    Ok(())
}

/// The network of the cluster under test after a successful [`take`].
fn network(field: &ClusterUnderTest) -> anyhow::Result<&Network> {
    field.cluster.network().ok_or_else(|| anyhow::anyhow!("the network no longer exists"))
}

/// Reserves the links' state, selects two members, and reserves the second one: without the first, it may not count for
/// a majority.
fn take_pair(
    field: &mut ClusterUnderTest,
    rng: &mut ChaCha8Rng,
    fault: &'static str,
) -> Result<(u64, u64), Injection> {
    take(field, NetworkPart::Passage, fault)?;
    let free = field.may_fall();
    let pair: Vec<u64> = free.sample(rng, 2).copied().collect();
    match pair.as_slice() {
        [one, other] if field.hold(*other, fault) => Ok((*one, *other)),
        _ => {
            field.release(fault);
            Err(Injection::Skipped(format!("too few members are available: {free:?}")))
        }
    }
}

/// Reserves the links' state and all members, at least four, and returns these in random order. `with_fewer`: what the
/// fault would be with three.
fn take_all(
    field: &mut ClusterUnderTest,
    rng: &mut ChaCha8Rng,
    fault: &'static str,
    with_fewer: &str,
) -> Result<Vec<u64>, Injection> {
    let mut ids = field.cluster.ids();
    if ids.len() < 4 {
        return Err(Injection::Skipped(with_fewer.to_owned()));
    }
    take(field, NetworkPart::Passage, fault)?;
    if !field.hold_everybody(fault) {
        field.release(fault);
        return Err(Injection::Skipped("this fault needs all members, and some are in use".to_owned()));
    }
    ids.shuffle(rng);
    Ok(ids)
}

/// Opens all links and releases the reservations of `fault`.
fn reopen(field: &mut ClusterUnderTest, fault: &'static str) -> anyhow::Result<()> {
    network(field)?.reopen();
    field.release(fault);
    Ok(())
}

/// Sets the quality of the links of one member, or of all.
fn set_quality(
    field: &mut ClusterUnderTest,
    rng: &mut ChaCha8Rng,
    fault: &'static str,
    quality: LinkState,
) -> anyhow::Result<Injection> {
    if let Err(skipped) = take(field, NetworkPart::Quality, fault) {
        return Ok(skipped);
    }
    // All members in half of the cases.
    let ids = field.cluster.ids();
    let one = ids.choose(rng).copied().filter(|_| rand::RngExt::random_bool(rng, 0.5));
    network(field)?.set_quality(one, quality);
    let whose = one.map_or("all links".to_owned(), |id| format!("the links of member {id}"));
    Ok(Injection::Installed(format!("{whose}: {quality}")))
}

/// Reverts [`set_quality`].
fn clear_quality(field: &mut ClusterUnderTest, fault: &'static str) -> anyhow::Result<()> {
    network(field)?.clear();
    field.release(fault);
    Ok(())
}
