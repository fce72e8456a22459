//! Whether new topics and groups are called as `hanzo.catalog.enforce` asks. What exists keeps its name.

use stream_coordinator::{GroupCommand, GroupReply};
use stream_metadata::image::{SCHEMAS_TOPIC, is_internal_topic};

use super::Broker;

impl Broker {
    /// Whether somebody may create a topic of this name.
    ///
    /// # Errors
    /// One sentence that says what would be allowed.
    pub(super) fn check_naming_rules(&self, name: &str) -> Result<(), String> {
        match &self.config.declared.name_rules {
            Some(rules) if !is_internal_topic(name) && name != SCHEMAS_TOPIC => rules.0.check_topic(name),
            _ => Ok(()),
        }
    }

    /// Whether a group's name would have to be refused if the group does not exist yet.
    pub(crate) fn doubts_group(&self, name: &str) -> bool {
        self.config.declared.name_rules.as_ref().is_some_and(|rules| rules.0.check_group(name).is_err())
    }

    /// Whether a group of a [doubtful](Broker::doubts_group) name exists; the log says why it does not come into being.
    pub(crate) async fn admits_group(&self, name: &str) -> bool {
        let reply = self.groups.submit(name, GroupCommand::TypeOf(name.into())).wait().await;
        // Where nobody knows now, the request itself will hear why.
        let is_new = matches!(reply, Ok(GroupReply::TypeOf(None)));
        let problem = self.config.declared.name_rules.as_ref().and_then(|rules| rules.0.check_group(name).err());
        if let Some(problem) = problem.filter(|_| is_new) {
            tracing::warn!("a new group is rejected: {problem}");
        }
        !is_new
    }
}
