//! How much memory this process may use: the machine's, or less if its cgroup says so.

use std::path::Path;

/// The store gets one part in so many. The rest is for clients' buffers and the page cache.
const STORE_PART: u64 = 3;

/// Assumed where the system does not say.
const UNKNOWN_SIZE: u64 = 3 << 30;

/// With less memory, the store would write tables constantly.
pub(crate) const STORE_MEMORY_MIN: usize = 16 << 20;

/// Returns the default of `store_memory_max` for each of `nodes_count` nodes on this machine.
#[must_use]
pub fn store_memory(nodes_count: u16) -> usize {
    let usable = usable_size(|path| std::fs::read_to_string(path).ok()).unwrap_or(UNKNOWN_SIZE);
    let share = usable / STORE_PART / u64::from(nodes_count.max(1));
    usize::try_from(share >> 20 << 20).unwrap_or(usize::MAX).max(STORE_MEMORY_MIN)
}

fn usable_size(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let of_machine = read(Path::new("/proc/meminfo"))?;
    let total = of_machine.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let mut least = total.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10;
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let (root, names, own): (_, &[_], _) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", own] => ("/sys/fs/cgroup", &["memory.max", "memory.high"], own),
            [_, "memory", own] => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"], own),
            _ => continue,
        };
        // Any group above it may have the lowest limit. A container sees its own as the root.
        for group in Path::new(own.trim_start_matches('/')).ancestors() {
            let limits = names.iter().filter_map(|it| read(&Path::new(root).join(group).join(it)));
            least = limits.filter_map(|text| text.trim().parse().ok()).fold(least, u64::min);
        }
    }
    Some(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_with(files: &[(&str, &str)]) -> Option<u64> {
        let all = [&[("/proc/meminfo", "MemTotal:        8 kB\nMemFree: 1 kB\n")], files].concat();
        usable_size(|path| all.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.into()))
    }

    #[test]
    fn the_lowest_limit_counts() {
        assert_eq!(size_with(&[]), Some(8192));
        let unified = [
            ("/proc/self/cgroup", "0::/system.slice/starling.service\n"),
            ("/sys/fs/cgroup/system.slice/starling.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/system.slice/memory.high", "5000\n"),
            ("/sys/fs/cgroup/memory.max", "9000\n"),
        ];
        assert_eq!(size_with(&unified), Some(5000));
        let of_container = [
            ("/proc/self/cgroup", "5:cpu:/docker/1\n4:memory:/docker/1\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n"),
        ];
        assert_eq!(size_with(&of_container), Some(3000));
        assert_eq!(usable_size(|_| None), None);
    }
}
