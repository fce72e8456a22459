//! What the configuration takes from the machine it runs on.

use std::fs;
use std::path::Path;

use super::image;
use super::volumes::Volumes;

/// Facts of the machine that defaults depend on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Machine {
    /// What `hostname --fqdn` prints where `/etc/hosts` knows it, else what `hostname` prints; advertised for a listener on every
    /// interface.
    pub host_name: String,
    /// Memory that the process may use: the least limit of its cgroups or the machine's, in bytes.
    pub memory_bytes: u64,
    /// Whether the volume of the Bitnami image is there.
    pub bitnami_volume: bool,
    /// Whether this is the container image of deploy/Dockerfile.
    pub is_image: bool,
    /// Empty outside the image.
    pub volumes: Volumes,
}

impl Machine {
    /// Looks at the machine.
    pub fn probe() -> Machine {
        Machine {
            host_name: full_host_name(&rustix::system::uname().nodename().to_string_lossy()),
            memory_bytes: Machine::read_memory_bytes(),
            bitnami_volume: Path::new("/bitnami/kafka").is_dir(),
            is_image: image::is_here(),
            volumes: if image::is_here() { Volumes::probe() } else { Volumes::default() },
        }
    }

    /// The memory that the process may use now. A container can be resized while it runs.
    pub fn read_memory_bytes() -> u64 {
        let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let limit = least_cgroup_limit(&cgroups, Path::new("/sys/fs/cgroup"));
        limit.unwrap_or(u64::MAX).min(machine_memory_bytes())
    }
}

/// The name by which others find this machine, as Java's `getCanonicalHostName` finds it in `/etc/hosts`: the first name of the line that
/// has `node_name`. Kubernetes writes a pod's `insights-kafka-0.insights-kafka.hanzo.svc.cluster.local insights-kafka-0` there, and other
/// pods know it by the first alone. The network is not asked: a name server that is down would hold up the start.
fn full_host_name(node_name: &str) -> String {
    let hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
    first_name_in(&hosts, node_name).unwrap_or(node_name).to_owned()
}

fn first_name_in<'a>(hosts: &'a str, node_name: &str) -> Option<&'a str> {
    let of_line = |line: &'a str| {
        let mut words = line.split('#').next()?.split_whitespace();
        words.next()?;
        let names: Vec<&str> = words.collect();
        names.iter().any(|name| name.eq_ignore_ascii_case(node_name)).then(|| names[0])
    };
    hosts.lines().filter_map(of_line).find(|name| !name.starts_with("localhost"))
}

/// The lowest memory limit of the process's cgroup and of those above it (bytes). systemd's `MemoryMax=` is far below the root, and a
/// container's is at the root of what it sees. `cgroups` is `/proc/self/cgroup`.
fn least_cgroup_limit(cgroups: &str, mount: &Path) -> Option<u64> {
    let limit_of = |line: &str| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(':')?;

        // A container may get the host's path. That is not below `mount`, and then only the root has the files.
        let ancestors = Path::new(path.trim_start_matches('/')).ancestors();
        if controllers.is_empty() {
            ancestors.filter_map(|dir| v2_limit(&mount.join(dir))).min()
        } else if controllers.split(',').any(|controller| controller == "memory") {
            ancestors.filter_map(|dir| v1_limit(&mount.join("memory").join(dir))).min()
        } else {
            None
        }
    };
    cgroups.lines().filter_map(limit_of).min()
}

/// Above `memory.high`, the kernel throttles a process until it is of no use.
fn v2_limit(dir: &Path) -> Option<u64> {
    ["memory.max", "memory.high"].into_iter().filter_map(|file| read_number(&dir.join(file))).min()
}

/// `memory.stat` also has the limit of the parents that a container cannot see, such as that of an ECS task.
fn v1_limit(dir: &Path) -> Option<u64> {
    let stat = fs::read_to_string(dir.join("memory.stat")).unwrap_or_default();
    let inherited = stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse::<u64>().ok());
    inherited.into_iter().chain(read_number(&dir.join("memory.limit_in_bytes"))).min()
}

/// `None` for a missing file, and for `max`.
fn read_number(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

fn machine_memory_bytes() -> u64 {
    const UNKNOWN: u64 = 1 << 30;
    let Ok(text) = fs::read_to_string("/proc/meminfo") else { return UNKNOWN };
    let kibibytes =
        text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix("kB")?.trim().parse().ok());
    kibibytes.map_or(UNKNOWN, |kibibytes: u64| kibibytes * 1024)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{first_name_in, least_cgroup_limit};

    #[test]
    fn the_least_limit_on_the_way_to_the_cgroup_counts() {
        let mount = std::env::temp_dir().join(format!("hanzo-cgroups-{}", std::process::id()));
        let write = |dir: &str, file: &str, limit: &str| {
            fs::create_dir_all(mount.join(dir)).expect("creates");
            fs::write(mount.join(dir).join(file), limit).expect("writes");
        };
        write("system.slice", "memory.max", "2000\n");
        write("system.slice/stream.service", "memory.max", "max\n");
        write("other.slice", "memory.max", "5\n");
        write("memory", "memory.limit_in_bytes", "9223372036854771712\n");
        write("memory/docker/ab", "memory.limit_in_bytes", "3000\n");
        let limit = |cgroups| least_cgroup_limit(cgroups, &mount);
        assert_eq!(limit("0::/system.slice/stream.service\n"), Some(2000));
        assert_eq!(limit("0::/\n"), None);
        assert_eq!(limit("12:cpu,cpuacct:/docker/ab\n5:memory:/docker/ab\n0::/docker/ab\n"), Some(3000));
        assert_eq!(limit("5:memory:/elsewhere/on/the/host\n"), Some(9_223_372_036_854_771_712));
        assert_eq!(limit(""), None);

        write("system.slice/stream.service", "memory.high", "1500\n");
        assert_eq!(limit("0::/system.slice/stream.service\n"), Some(1500));
        write("system.slice", "memory.high", "1000\n");
        assert_eq!(limit("0::/system.slice/stream.service\n"), Some(1000));

        // A container without a limit of its own, in a task that has one.
        write("memory", "memory.stat", "cache 7\nhierarchical_memory_limit 4000\nhierarchical_memsw_limit 9\n");
        assert_eq!(limit("5:memory:/ecs/task/container\n"), Some(4000));
        fs::remove_dir_all(&mount).expect("removes");
    }

    #[test]
    fn a_pod_is_known_by_the_name_that_other_pods_resolve() {
        let hosts = "# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost\n\
                     10.0.0.7\tinsights-kafka-0.insights-kafka.hanzo.svc.cluster.local\tinsights-kafka-0\n";
        let full = "insights-kafka-0.insights-kafka.hanzo.svc.cluster.local";
        assert_eq!(first_name_in(hosts, "insights-kafka-0"), Some(full));
        assert_eq!(first_name_in(hosts, "insights-kafka-1"), None);
    }

    #[test]
    fn a_host_that_is_only_another_name_of_localhost_keeps_its_own() {
        assert_eq!(first_name_in("127.0.0.1 localhost box\n", "box"), None);
        assert_eq!(
            first_name_in("127.0.0.1 localhost box\n127.0.1.1 box.example.org box # Debian\n", "box"),
            Some("box.example.org")
        );
        assert_eq!(first_name_in("10.0.0.7 # box\n10.0.0.7\n", "box"), None);
    }
}
