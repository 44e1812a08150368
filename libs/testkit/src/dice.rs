//! Repeatable random numbers for simulated disks, injected faults and simulations. They are predictable: never use them
//! for keys.

/// A seeded generator of choices. SplitMix64: Steele, Lea and Flood, OOPSLA 2014.
#[derive(Debug)]
pub struct Dice(u64);

impl Dice {
    /// A generator with this `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Any number.
    pub fn roll(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// A number below `n`, which is not 0.
    pub fn below(&mut self, n: u64) -> u64 {
        self.roll() % n
    }

    /// True with a probability of `percent`.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// The percentage of unsynced changes that a power loss keeps, varied between nearly all and nearly none.
    pub fn kept(&mut self) -> u64 {
        [0, 20, 50, 80, 100][self.below(5) as usize]
    }
}
