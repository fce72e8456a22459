//! Where the container image keeps its data if `log.dirs` is not set, and whether that outlives the container.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::Access;

use super::image::THIS_IMAGE;
use super::machine::Machine;
use super::settings::Settings;

const BITNAMI_DATA_DIR: &str = "/bitnami/kafka/data";
/// Where the images of Confluent and Apache keep their data.
const KAFKA_DATA_DIR: &str = "/var/lib/kafka/data";
/// Also the defaults of Kafka itself, and of its sample for KRaft.
const KNOWN_DIRS: [&str; 4] = [BITNAMI_DATA_DIR, KAFKA_DATA_DIR, "/tmp/kafka-logs", "/tmp/kraft-combined-logs"];
const DEFAULT_DATA_DIR: &str = "./data";

/// What is mounted in the container, and where data is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Volumes {
    /// Without the root.
    mount_points: Vec<PathBuf>,
    /// The known directories that a broker has formatted.
    with_data: Vec<&'static str>,
    /// The known directories that this process can write to, or create.
    writable: Vec<&'static str>,
}

impl Volumes {
    pub(super) fn probe() -> Volumes {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let places = mounts.lines().filter_map(|line| line.split(' ').nth(4)).filter(|place| *place != "/");
        let is_writable = |dir: &&str| {
            let existing = Path::new(dir).ancestors().find(|path| path.exists());
            existing.is_some_and(|path| rustix::fs::access(path, Access::WRITE_OK).is_ok())
        };
        Volumes {
            mount_points: places.map(|place| PathBuf::from(place.replace("\\040", " "))).collect(),
            with_data: KNOWN_DIRS.into_iter().filter(|dir| Path::new(dir).join("meta.properties").exists()).collect(),
            writable: KNOWN_DIRS.into_iter().filter(is_writable).collect(),
        }
    }

    fn mounts_of<'a>(&'a self, dir: &'a Path) -> impl Iterator<Item = &'a PathBuf> {
        self.mount_points.iter().filter(move |place| dir.starts_with(place))
    }

    /// Whether a directory is in the container's own layer. It need not exist yet.
    pub(super) fn lack(&self, dir: &Path) -> bool {
        let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        let resolved = absolute.ancestors().find_map(|path| path.canonicalize().ok()).unwrap_or_default();
        self.mounts_of(&resolved).next().is_none()
    }

    /// A better directory than `usual`, and why.
    fn other_than(&self, usual: &str) -> Option<(&'static str, &'static str)> {
        // A mount at /tmp itself is scratch space beside a read-only root.
        let is_mounted = |dir: &&str| self.mounts_of(Path::new(dir)).any(|place| place != Path::new("/tmp"));
        let mounted: Vec<_> = self.writable.iter().copied().filter(is_mounted).collect();
        let other = match (&self.with_data[..], &mounted[..]) {
            (with_data, _) if with_data.contains(&usual) => None,
            ([only], _) => Some((*only, "the data that is there")),
            (_, [only]) => Some((*only, "the volume that is mounted there")),
            _ => None,
        };
        other.filter(|(dir, _)| *dir != usual)
    }
}

/// `bitnami`: a `KAFKA_CFG_` variable is set.
pub(super) fn infer_log_dirs(settings: &mut Settings, bitnami: bool, machine: &Machine) {
    if settings.text("log.dirs").is_some() || settings.text("log.dir").is_some() {
        return;
    }
    // Where earlier releases have put the data, which therefore wins if it has any.
    let usual = if bitnami && machine.bitnami_volume {
        (BITNAMI_DATA_DIR, "the KAFKA_CFG_ variables and the volume at /bitnami/kafka")
    } else if machine.is_image && machine.volumes.mounts_of(Path::new(KAFKA_DATA_DIR)).next().is_some() {
        (KAFKA_DATA_DIR, "the volume at /var/lib/kafka/data")
    } else if machine.is_image {
        (BITNAMI_DATA_DIR, THIS_IMAGE)
    } else {
        (DEFAULT_DATA_DIR, "no log.dirs being given")
    };
    let (dir, from) = machine.volumes.other_than(usual.0).unwrap_or(usual);
    settings.infer("log.dirs", dir, from);
}

#[cfg(test)]
mod tests {
    use super::*;

    const TMP: &str = "/tmp/kafka-logs";

    fn chosen(bitnami: bool, mounts: &[&str], with_data: &[&'static str], read_only: &[&str]) -> String {
        let volumes = Volumes {
            mount_points: mounts.iter().map(PathBuf::from).collect(),
            with_data: with_data.to_vec(),
            writable: KNOWN_DIRS.into_iter().filter(|dir| !read_only.contains(dir)).collect(),
        };
        let machine =
            Machine { host_name: String::new(), memory_bytes: 0, bitnami_volume: true, is_image: true, volumes };
        let mut settings = Settings::default();
        infer_log_dirs(&mut settings, bitnami, &machine);
        settings.text("log.dirs").unwrap().to_owned()
    }

    #[test]
    fn data_wins_over_a_mount_and_the_usual_directory_over_others() {
        assert_eq!(chosen(true, &[KAFKA_DATA_DIR], &[BITNAMI_DATA_DIR, KAFKA_DATA_DIR], &[]), BITNAMI_DATA_DIR);
        assert_eq!(chosen(false, &[KAFKA_DATA_DIR], &[BITNAMI_DATA_DIR, KAFKA_DATA_DIR], &[]), KAFKA_DATA_DIR);
        assert_eq!(chosen(true, &["/bitnami/kafka", TMP], &[TMP], &[]), TMP);
    }

    #[test]
    fn the_only_writable_mount_gets_a_new_cluster() {
        assert_eq!(chosen(false, &[TMP], &[], &[]), TMP);
        assert_eq!(chosen(true, &["/var/lib/kafka", "/tmp"], &[], &[]), KAFKA_DATA_DIR);
        assert_eq!(chosen(false, &[TMP], &[], &[TMP]), BITNAMI_DATA_DIR);
        assert_eq!(chosen(true, &[TMP, KAFKA_DATA_DIR], &[], &[]), BITNAMI_DATA_DIR);
        assert_eq!(chosen(false, &["/tmp"], &[], &[]), BITNAMI_DATA_DIR);
    }
}
