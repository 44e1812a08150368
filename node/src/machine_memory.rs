//! How much memory this process may use, how much it has, and returning what it has freed.

use std::fs;
use std::path::Path;

use coffer_memory::Process;

/// The bytes of the machine.
pub fn physical() -> u64 {
    let system = rustix::system::sysinfo();
    system.totalram.saturating_mul(system.mem_unit.into())
}

/// The lowest limit of this process's control group and those above it, if there is one.
pub fn of_cgroup() -> Option<u64> {
    lowest_limit(&fs::read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"))
}

/// The warning for a memory `budget` above the control group's `limit`, both in bytes.
pub fn budget_warning(budget: u64, limit: Option<u64>) -> Option<String> {
    let [budget, limit] = [budget, limit.filter(|limit| budget > *limit)?].map(bytesize::ByteSize);
    Some(format!(
        "the memory budget of {budget} exceeds the cgroup's limit of {limit}, so the kernel may kill this member: lower limits.memory"
    ))
}

/// Whether the kernel may write this process's memory to a disk.
pub fn can_be_swapped_out() -> bool {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    allows_swap(&read("/proc/swaps"), &read("/proc/self/cgroup"), Path::new("/sys/fs/cgroup"))
}

/// `swaps` has a header, and a line for each swap area. zram keeps its pages in memory.
fn allows_swap(swaps: &str, groups: &str, root: &Path) -> bool {
    // Version 1 limits only the sum of memory and swap space, and leaves the choice to `memory.swappiness`.
    swaps.lines().skip(1).any(|area| !area.starts_with("/dev/zram"))
        && lowest_value(groups, root, &["memory.swap.max"], &["memory.swappiness"]) != Some(0)
}

fn lowest_limit(groups: &str, root: &Path) -> Option<u64> {
    lowest_value(groups, root, &["memory.max", "memory.high"], &["memory.limit_in_bytes"])
}

/// The lowest number in the named files of the control `groups` and their ancestors. The names differ between the versions of control groups.
/// `groups` has the lines of cgroups(7): `id:controllers:path`, without controllers for version 2.
fn lowest_value(groups: &str, root: &Path, version_2: &[&str], version_1: &[&str]) -> Option<u64> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':'))
        else {
            continue;
        };
        let (root, names) = match controllers {
            "" => (root.to_owned(), version_2),
            _ if controllers.split(',').any(|name| name == "memory") => (root.join("memory"), version_1),
            _ => continue,
        };
        // A container may only see the last of them, as its root.
        for group in Path::new(path.trim_start_matches('/')).ancestors() {
            files.extend(names.iter().map(|name| root.join(group).join(name)));
        }
    }
    files.iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).min()
}

/// This process, which may have `other_parts` bytes besides those of its requests.
pub fn process(other_parts: u64) -> Process {
    Process { other_parts: usize::try_from(other_parts).unwrap_or(usize::MAX), resident, purge }
}

/// The bytes of this process that are in memory; 0 if the system doesn't report them.
fn resident() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes: Option<usize> = line.and_then(|line| line.trim_end_matches("kB").trim().parse().ok());
    kibibytes.unwrap_or(0) << 10
}

/// Returns the free pages of all of jemalloc's arenas, which would otherwise keep them for ten seconds.
#[expect(unsafe_code, reason = "jemalloc has only a C interface")]
fn purge() {
    use std::ptr::null_mut;
    // 4096 is `MALLCTL_ARENAS_ALL`. SAFETY: the name is a C string, and this control neither reads nor writes a value.
    unsafe {
        tikv_jemalloc_sys::mallctl(c"arena.4096.purge".as_ptr(), null_mut(), null_mut(), null_mut(), 0)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_pages_count_as_resident() {
        let block = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!((block.len() as u64..physical()).contains(&(resident() as u64)));
    }

    #[test]
    fn the_lowest_limit_on_the_way_to_the_root_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("memory.max", "9000\n"),
            ("system.slice/memory.max", "5000\n"),
            ("system.slice/cofferd.service/memory.max", "max\n"),
            ("other.slice/memory.high", "1000\n"),
            ("memory/memory.limit_in_bytes", "7000\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        for (groups, limit) in [
            ("0::/system.slice/cofferd.service\n", Some(5000)),
            ("0::/other.slice\n", Some(1000)),
            ("0::/\n", Some(9000)),
            ("3:cpu:/\n4:memory:/docker/abc\n", Some(7000)),
            ("3:cpu:/\n", None),
        ] {
            assert_eq!(lowest_limit(groups, root.path()), limit, "{groups}");
        }
    }

    #[test]
    fn swap_on_a_disk_counts_unless_a_control_group_forbids_swapping() {
        const HEADER: &str = "Filename Type Size Used Priority\n";
        let root = tempfile::tempdir().unwrap();
        for (group, limit) in [("cofferd.service", "0\n"), ("session.scope", "max\n")] {
            fs::create_dir(root.path().join(group)).unwrap();
            fs::write(root.path().join(group).join("memory.swap.max"), limit).unwrap();
        }
        let allows = |areas: &str, group: &str| {
            allows_swap(&format!("{HEADER}{areas}"), &format!("0::/{group}\n"), root.path())
        };
        assert!(allows("/dev/zram0 partition 8 0 100\n/swapfile file 8 0 -2\n", "session.scope"));
        assert!(!allows("/swapfile file 8 0 -2\n", "cofferd.service"));
        assert!(!allows("/dev/zram0 partition 8 0 100\n", "session.scope"));
        assert!(!allows("", "session.scope"));
    }

    #[test]
    fn only_a_budget_above_the_limit_is_warned_of() {
        assert!(budget_warning(2 << 30, Some(1 << 30)).is_some_and(|text| text.contains("limit of 1.0 GiB")));
        assert_eq!([Some(2 << 30), None].map(|limit| budget_warning(2 << 30, limit)), [None, None]);
    }
}
