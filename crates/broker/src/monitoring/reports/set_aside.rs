//! A topic's set-aside records, for the preview of its deletion.

use stream_client::SetAsideCopy;
use stream_security::acl::{Operation, ResourceType};

use super::{Report, Reporter};

impl Reporter<'_> {
    /// Without their paths, which only a user with Describe on the cluster may see.
    pub(super) fn add_set_aside(&self, topic: &str, report: &mut Report) {
        let is_visible = self.broker.would_let(self.session, Operation::Describe, ResourceType::Topic, topic);
        let topic_id = self.broker.image().topic(topic).map(|topic| topic.id).filter(|_| is_visible);
        let disk = self.broker.host.disk();
        // A directory that cannot be listed has failed, and the deletion does not reach it.
        let dirs = self.broker.disk_space.known().map(|(dir, _, _)| stream_log::set_aside::list(&*disk, dir));
        for kept in dirs.flatten().flatten().filter(|kept| Some(kept.entry.topic_id) == topic_id) {
            let name = kept.entry.name().to_owned();
            report.set_aside.push(SetAsideCopy { name, path: String::new(), size_bytes: kept.bytes });
        }
    }
}
