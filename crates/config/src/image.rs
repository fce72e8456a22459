//! What the container image of deploy/Dockerfile does where nobody says otherwise, so that it can stand in for Kafka's images. The image
//! says by `HANZO_STREAM_IMAGE` that it is one.

use std::path::PathBuf;

use super::machine::Machine;
use super::settings::Settings;

pub(super) const THIS_IMAGE: &str = "this being the container image";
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

/// Listens where a port that Docker publishes leads to: on the container's every interface, known to clients of the machine as localhost.
pub(super) fn infer_listeners(settings: &mut Settings, machine: &Machine) {
    let is_given =
        ["listeners", "advertised.listeners", "process.roles"].iter().any(|key| settings.text(key).is_some());
    if machine.is_image && !is_given {
        settings.infer("listeners", "PLAINTEXT://:9092", THIS_IMAGE);
        settings.infer("advertised.listeners", "PLAINTEXT://localhost:9092", THIS_IMAGE);
    }
}
