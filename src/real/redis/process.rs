//! The memory usage and CPU time of the node's process, for `INFO` and the HTTP port. Both figures are unknown on
//! systems without `/proc`.

use std::format;
use std::path::Path;
use std::string::String;

/// The number of clock ticks per second in `/proc/self/stat`. The value is the same on all common architectures.
const TICKS: u64 = 100;

/// Returns the `INFO` lines for the process's memory usage.
pub fn memory() -> String {
    std::fs::read_to_string("/proc/self/status").map_or_else(|_| String::new(), |status| memory_in(&status))
}

/// Returns the size of the process's resident memory, in bytes.
pub fn resident_bytes() -> Option<u64> {
    bytes_in(&std::fs::read_to_string("/proc/self/status").ok()?, "VmRSS")
}

/// Returns the memory that the process may use, in bytes: that of the machine, unless a control group allows less.
pub fn allowed_bytes() -> Option<u64> {
    allowed_by(|path| std::fs::read_to_string(path).ok())
}

fn allowed_by(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read("/proc/self/cgroup".as_ref()).unwrap_or_default();
    let versions = [
        ("0::/", "/sys/fs/cgroup", "memory.max"),
        // Above this limit (`MemoryHigh` in systemd), the kernel throttles the process instead of killing it.
        ("0::/", "/sys/fs/cgroup", "memory.high"),
        (":memory:/", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
    ];
    let files = versions.into_iter().flat_map(|(marker, root, file)| {
        let group = groups.lines().find_map(|line| Some(line.split_once(marker)?.1)).unwrap_or_default();
        Path::new(group).ancestors().map(move |group| Path::new(root).join(group).join(file))
    });
    let machine = read("/proc/meminfo".as_ref()).and_then(|info| bytes_in(&info, "MemTotal"));
    files.filter_map(|file| read(&file)?.trim().parse().ok()).chain(machine).min()
}

/// Returns the `INFO` lines for the process's CPU time.
pub fn processor() -> String {
    let stat = std::fs::read_to_string("/proc/self/stat").ok();
    stat.and_then(|stat| processor_in(&stat)).unwrap_or_default()
}

fn bytes_in(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

fn memory_in(status: &str) -> String {
    let line = |name, value: Option<u64>| {
        value.map_or_else(String::new, |bytes| format!("{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes)))
    };
    let (now, peak) = (bytes_in(status, "VmRSS"), bytes_in(status, "VmHWM"));
    [line("used_memory", now), line("used_memory_rss", now), line("used_memory_peak", peak)].concat()
}

fn processor_in(stat: &str) -> Option<String> {
    // The program name, which is in parentheses, may contain spaces. The times are fields 14 and 15.
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_whitespace().skip(11).map(|field| field.parse::<u64>().ok());
    let (user, system) = (times.next()??, times.next()??);
    let seconds = |ticks: u64| format!("{}.{:02}0000", ticks / TICKS, ticks % TICKS);
    Some(format!("used_cpu_sys:{}\r\nused_cpu_user:{}\r\n", seconds(system), seconds(user)))
}

/// Formats a size in the Redis style, such as `1.50M`.
fn human(bytes: u64) -> String {
    let unit =
        ["B", "K", "M", "G", "T"].into_iter().zip(0..).take_while(|&(_, power)| bytes >> (10 * power) > 0);
    match unit.last() {
        None | Some((_, 0)) => format!("{bytes}B"),
        Some((unit, power)) => format!("{:.2}{unit}", bytes as f64 / (1_u64 << (10 * power)) as f64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_memory_limit_applies() {
        let allowed = |group: &str| {
            let files = [
                ("/proc/self/cgroup", group),
                ("/proc/meminfo", "MemTotal:  8 kB\n"),
                ("/sys/fs/cgroup/slice/node/memory.max", "max\n"),
                ("/sys/fs/cgroup/slice/memory.max", "5000\n"),
                ("/sys/fs/cgroup/slice/soft/memory.high", "4000\n"),
                ("/sys/fs/cgroup/memory/old/memory.limit_in_bytes", "3000\n"),
            ];
            allowed_by(|path| files.iter().find(|file| path == file.0).map(|file| file.1.into()))
        };
        let groups = ["0::/", "0::/slice/node", "0::/slice/soft", "3:cpu:/\n4:memory:/old"];
        assert_eq!(groups.map(allowed), [8192, 5000, 4000, 3000].map(Some));
        assert_eq!(allowed_by(|_| None), None);
    }

    #[test]
    fn the_info_lines_match_the_redis_format() {
        let status = "Name:\tkvnode\nVmHWM:\t    3072 kB\nVmRSS:\t    1536 kB\n";
        let expected = "used_memory:1572864\r\nused_memory_human:1.50M\r\nused_memory_rss:1572864\r\n\
                        used_memory_rss_human:1.50M\r\nused_memory_peak:3145728\r\nused_memory_peak_human:3.00M\r\n";
        assert_eq!(memory_in(status), expected);
        assert_eq!(memory_in("Name: kvnode"), "");
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194304 100 0 0 0 250 3 0 0 20 0 1 0 1 1 1";
        let times = "used_cpu_sys:0.030000\r\nused_cpu_user:2.500000\r\n";
        assert_eq!(processor_in(stat).as_deref(), Some(times));
        assert_eq!(processor_in("7 (a) S 1"), None);
        assert_eq!([0, 1023, 1024, 1 << 40].map(human), ["0B", "1023B", "1.00K", "1.00T"]);
    }
}
