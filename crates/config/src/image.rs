//! What the container image of deploy/Dockerfile does where nobody says otherwise, so that it can stand in for Kafka's images. The image
//! says by `HANZO_STREAM_IMAGE` that it is one.

use std::path::{Path, PathBuf};

use super::machine::Machine;
use super::settings::Settings;

pub(super) const THIS_IMAGE: &str = "this being the container image";
const BITNAMI_DATA_DIR: &str = "/bitnami/kafka/data";
/// Where the images of Confluent and Apache keep their data.
const KAFKA_DATA_DIR: &str = "/var/lib/kafka/data";
const DEFAULT_DATA_DIR: &str = "./data";
/// Where people mount a configuration: for the image of Bitnami, what its chart makes of that, and for the image of Apache.
const MOUNTED: [&str; 3] = [
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/mnt/shared/config/server.properties",
];

/// Whether this process runs in the image.
pub(super) fn is_here() -> bool {
    std::env::var_os("HANZO_STREAM_IMAGE").is_some_and(|text| !text.is_empty())
}

/// The configuration that somebody mounted for the image that this one replaces.
pub(super) fn mounted_config() -> Option<PathBuf> {
    MOUNTED.iter().map(PathBuf::from).find(|path| is_here() && path.is_file())
}

/// Whether a volume is mounted where the images of Confluent and Apache keep their data. `mounts` is `/proc/self/mountinfo`.
pub(super) fn has_kafka_volume(mounts: &str) -> bool {
    let mut places = mounts.lines().filter_map(|line| line.split(' ').nth(4));
    places.any(|place| place != "/" && Path::new(KAFKA_DATA_DIR).starts_with(place))
}

/// Listens where `docker run -p 9092:9092` leads to: on the container's every interface, known to clients of the machine as localhost.
pub(super) fn infer_listeners(settings: &mut Settings, machine: &Machine) {
    let is_given =
        ["listeners", "advertised.listeners", "process.roles"].iter().any(|key| settings.text(key).is_some());
    if machine.is_image && !is_given {
        settings.infer("listeners", "PLAINTEXT://:9092", THIS_IMAGE);
        settings.infer("advertised.listeners", "PLAINTEXT://localhost:9092", THIS_IMAGE);
    }
}

/// Keeps the data in the volume that there is.
pub(super) fn infer_log_dirs(settings: &mut Settings, bitnami: bool, machine: &Machine) {
    if settings.text("log.dirs").is_some() || settings.text("log.dir").is_some() {
        return;
    }
    let (dir, from) = if bitnami && machine.bitnami_volume {
        (BITNAMI_DATA_DIR, "the KAFKA_CFG_ variables and the volume at /bitnami/kafka")
    } else if machine.is_image && machine.kafka_volume {
        (KAFKA_DATA_DIR, "the volume at /var/lib/kafka/data")
    } else if machine.is_image {
        (BITNAMI_DATA_DIR, THIS_IMAGE)
    } else {
        (DEFAULT_DATA_DIR, "no log.dirs being given")
    };
    settings.infer("log.dirs", dir, from);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_one_at_the_place_or_above_it() {
        let mounts =
            |place: &str| format!("22 1 0:20 / / rw - overlay none rw\n36 22 98:0 /v {place} rw - ext4 /dev/sda rw\n");
        assert!(has_kafka_volume(&mounts("/var/lib/kafka/data")) && has_kafka_volume(&mounts("/var/lib/kafka")));
        assert!(!has_kafka_volume(&mounts("/bitnami/kafka")) && !has_kafka_volume(""));
    }
}
