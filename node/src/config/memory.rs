//! Divides a member's memory budget.

use coffer_storage::OPEN_DATABASE_BYTES;

use super::Config;
use super::problems::Problems;
use super::size::{AutoSize, Size};
use crate::machine_memory;

/// The program, its threads, and the recent entries of the log: what an idle member has.
const BASE: u64 = 96 << 20;

/// Lets a request of the largest size pass.
const MIN_REQUESTS: u64 = 128 << 20;

/// The smallest budget that has room for these and the default write buffers.
const MIN_BUDGET: Size = Size::mib(384);

/// The automatic write buffers. More than the largest is of no use, because a checkpoint comes first.
const MIN_WRITE_BUFFERS: u64 = 64 << 20;
const MAX_WRITE_BUFFERS: u64 = 256 << 20;

/// The smallest budget with which compactions read ahead. With the largest documents, their buffers take some tens of MiB more.
const READ_AHEAD_BUDGET: u64 = 1 << 30;

/// The parts of the budget, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    /// All of it.
    pub budget: u64,
    /// RocksDB's cache.
    pub block_cache: u64,
    /// The unflushed writes of all databases.
    pub write_buffers: u64,
    /// All requests together, and the open databases.
    pub requests: u64,
    /// The cache, the write buffers and the program together.
    pub other_parts: u64,
    /// Whether the options leave requests too little, so that the member can exceed its budget.
    pub is_overdrawn: bool,
}

impl MemoryPlan {
    /// How many databases may be open: they take at most half of the requests' part.
    pub fn open_databases(&self) -> usize {
        Size(self.requests / 2).as_usize() / OPEN_DATABASE_BYTES
    }

    /// Whether the budget has room for compactions that read their inputs ahead.
    pub fn has_room_to_read_ahead(&self) -> bool {
        self.budget >= READ_AHEAD_BUDGET
    }
}

impl Config {
    /// The memory of this member on this machine.
    pub fn memory(&self) -> MemoryPlan {
        self.memory_within(machine_memory::physical(), machine_memory::of_cgroup())
    }

    fn memory_within(&self, physical: u64, cgroup: Option<u64>) -> MemoryPlan {
        // The rest is for the page cache and other programs; in a cgroup, for what the budget doesn't count.
        let automatic = (physical / 2).min(cgroup.map_or(u64::MAX, |limit| limit / 4 * 3));
        let budget = self.limits.memory.or(automatic.max(MIN_BUDGET.0));
        let block_cache = self.storage.block_cache.or(budget / 4);
        let write_buffers =
            self.storage.write_buffers.or((budget / 16).clamp(MIN_WRITE_BUFFERS, MAX_WRITE_BUFFERS));
        let other_parts = block_cache.saturating_add(write_buffers).saturating_add(BASE);
        let left = budget.saturating_sub(other_parts);
        MemoryPlan {
            budget,
            block_cache,
            write_buffers,
            requests: left.max(MIN_REQUESTS),
            other_parts,
            is_overdrawn: left < MIN_REQUESTS,
        }
    }

    /// Only a budget that is set can be wrong: a file without one must work on every machine.
    pub(super) fn check_memory(&self, problems: &mut Problems) {
        let AutoSize::Fixed(budget) = self.limits.memory else { return };
        let why = match budget < MIN_BUDGET {
            true => format!("{budget} is too small: the minimum is {MIN_BUDGET}"),
            false => format!(
                "{budget} leaves less than {} for requests: raise it, or lower storage.block_cache or \
                 storage.write_buffers",
                Size(MIN_REQUESTS)
            ),
        };
        problems.unless(budget >= MIN_BUDGET && !self.memory().is_overdrawn, "limits.memory", why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn plan(text: &str, physical: u64, cgroup: Option<u64>) -> [u64; 3] {
        let config: Config = toml::from_str(text).unwrap();
        let plan = config.memory_within(physical * MIB, cgroup.map(|limit| limit * MIB));
        [plan.budget, plan.block_cache, plan.requests].map(|bytes| bytes / MIB)
    }

    #[test]
    fn the_budget_follows_the_machine_or_its_cgroup_unless_it_is_set() {
        assert_eq!(plan("", 16_384, None), [8192, 2048, 5792]);
        assert_eq!(plan("", 16_384, Some(2048)), [1536, 384, 960]);
        assert_eq!(plan("", 512, None), [384, 96, 128]);
        assert_eq!(plan("limits.memory = '1GiB'", 16_384, Some(512)), [1024, 256, 608]);
        assert_eq!(plan("storage.block_cache = '4GiB'", 4096, None), [2048, 4096, 128]);
    }

    #[test]
    fn more_memory_keeps_more_databases_open() {
        let open = |budget| {
            toml::from_str::<Config>(&format!("limits.memory = '{budget}'"))
                .unwrap()
                .memory()
                .open_databases()
        };
        assert!(open("384MiB") > 256 && open("1GiB") > 1500 && open("8GiB") > 10_000);
    }

    #[test]
    fn a_set_budget_must_leave_room_for_requests() {
        let error = |text| Config::from_text(text).unwrap_err().to_string();
        assert!(error("limits.memory = '100MiB'").contains("the minimum is 384MiB"));
        assert!(
            error("limits.memory = '1GiB'\nstorage.block_cache = '1GiB'")
                .contains("lower storage.block_cache")
        );
        assert!(!error("storage.block_cache = '999GiB'").contains("limits.memory"));
    }
}
