//! Slows down the guessing of passwords, by address and name. Nothing is locked: other addresses are not affected.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use tokio::time::Instant;

const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(30);

/// How long failures are remembered after their delay.
const MEMORY: Duration = Duration::from_secs(600);

/// About 5 MiB. Beyond it, the half with the shortest delays is forgotten.
const MAX_ENTRIES: usize = 50_000;

/// Where a guess comes from, and the fingerprint of the name.
pub type Guesser = (IpAddr, [u8; 32]);

/// The part of an address that one party can't vary at will: for IPv6, its network.
pub fn origin(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}

/// For each guesser, its last delay and when that ends.
#[derive(Default)]
pub struct Throttle(HashMap<Guesser, (Duration, Instant)>);

impl Throttle {
    /// How long until another password of `guesser` is checked.
    pub fn delay(&self, guesser: &Guesser, now: Instant) -> Duration {
        self.0.get(guesser).map_or(Duration::ZERO, |(_, until)| until.saturating_duration_since(now))
    }

    /// Notes the result of a check.
    pub fn note(&mut self, guesser: Guesser, is_right: bool, now: Instant) {
        let earlier = self.0.remove(&guesser).filter(|(_, until)| now < *until + MEMORY);
        if is_right {
            return;
        }
        if self.0.len() >= MAX_ENTRIES {
            let mut kept: Vec<_> = self.0.drain().filter(|(_, (_, until))| now < *until + MEMORY).collect();
            kept.sort_unstable_by_key(|(_, entry)| *entry);
            self.0.extend(kept.into_iter().rev().take(MAX_ENTRIES / 2));
        }
        let delay = earlier.map_or(FIRST_DELAY, |(delay, _)| MAX_DELAY.min(2 * delay));
        self.0.insert(guesser, (delay, now + delay));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_for_one_address_and_name_and_survive_a_flood_of_others() {
        let mut throttle = Throttle::default();
        let now = Instant::now();
        let from = |address: u32| (IpAddr::from(address.to_be_bytes()), [1; 32]);
        let delays = [(); 7].map(|()| {
            throttle.note(from(0), false, now);
            throttle.delay(&from(0), now).as_secs()
        });
        assert_eq!(delays, [1, 2, 4, 8, 16, 30, 30]);
        assert!(
            throttle.delay(&from(1), now).is_zero() && throttle.delay(&(from(0).0, [2; 32]), now).is_zero()
        );
        (1..=2 * MAX_ENTRIES as u32).for_each(|address| throttle.note(from(address), false, now));
        assert!(throttle.0.len() <= MAX_ENTRIES && throttle.delay(&from(0), now) == MAX_DELAY);
        throttle.note(from(0), true, now);
        assert!(throttle.delay(&from(0), now).is_zero());
        assert_eq!(origin("fd00::1".parse().unwrap()), origin("fd00::2".parse().unwrap()));
    }
}
