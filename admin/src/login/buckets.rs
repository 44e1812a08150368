//! Token buckets. Each is kept as the time at which it is full again.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::sync::lock;

/// Keys share so many buckets by their hash, which limits the memory without ever forgetting one.
const SLOTS: u64 = 1 << 18;

pub struct Buckets {
    pub capacity: u32,
    refill: Duration,
    hasher: RandomState,
    full_at: Mutex<HashMap<u64, Instant>>,
}

impl Buckets {
    /// Each bucket gains a token per `refill`.
    pub fn new(capacity: u32, refill: Duration) -> Self {
        Self { capacity, refill, hasher: RandomState::new(), full_at: Mutex::default() }
    }

    /// Takes a token. Returns how many are left, or the seconds until there is one.
    pub fn take(&self, key: impl Hash, now: Instant) -> Result<u32, u64> {
        let mut all = lock(&self.full_at);
        let full_at = all.entry(self.hasher.hash_one(key) % SLOTS).or_insert(now);
        let debt = full_at.saturating_duration_since(now) + self.refill;
        let limit = self.refill * self.capacity;
        let left = limit.checked_sub(debt).ok_or_else(|| (debt - limit).as_secs_f64().ceil() as u64)?;
        *full_at = now + debt;
        Ok((left.as_nanos() / self.refill.as_nanos()) as u32)
    }

    /// Returns a token that was taken.
    pub fn give_back(&self, key: impl Hash) {
        lock(&self.full_at)
            .entry(self.hasher.hash_one(key) % SLOTS)
            .and_modify(|full_at| *full_at -= self.refill);
    }
}

/// What counts as one client: an IPv4 address, or the /64 that every IPv6 host has.
pub fn origin(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_empties_and_refills_up_to_its_capacity() {
        let buckets = Buckets::new(2, Duration::from_secs(10));
        let start = Instant::now();
        let taken =
            [0, 0, 0, 4, 10, 1000].map(|second| buckets.take("a", start + Duration::from_secs(second)));
        assert_eq!(taken, [Ok(1), Ok(0), Err(10), Err(6), Ok(0), Ok(1)]);
    }
}
