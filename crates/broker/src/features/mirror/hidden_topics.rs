//! The source's topics that the mirror's user may not describe. Metadata leaves them out, so only the source can count them.
//!
//! The count needs Describe on the cluster. Whatever patterns a caller tries, it learns no more than DescribeLogDirs would list.

use super::Mirrors;
use super::start::patterns;

/// Longer patterns of `--except` are not compiled for another cluster, which then gets no count.
const PATTERN_BYTES_MAX: usize = 64 * 1024;

impl Mirrors {
    /// In the source: how many topics `mirror start --all` would copy if its user could see them.
    pub(crate) async fn count_hidden_topics(
        &self,
        except: Vec<String>,
        may_describe: impl Fn(&str) -> bool,
    ) -> Option<usize> {
        let mut hidden = Vec::new();
        for topic in self.context.image().topics().iter() {
            let is_reserved = topic.is_internal() || self.context.config.audit_topic.as_deref() == Some(&*topic.name);
            if !is_reserved && !may_describe(&topic.name) {
                hidden.push(topic.name.to_string());
            }
        }
        if hidden.is_empty() {
            return Some(0);
        }
        if except.iter().map(|pattern| pattern.len() + 1).sum::<usize>() > PATTERN_BYTES_MAX {
            return None;
        }

        let count = move || {
            let except = patterns(&except).ok()?;
            Some(hidden.iter().filter(|name| !except.is_match(name)).count())
        };
        tokio::task::spawn_blocking(count).await.ok()?
    }
}

/// In the standby: why a promotion would leave topics behind.
pub(super) fn obstacle(count: usize) -> String {
    format!(
        "the source has topics that the mirror's user may not describe ({count}), so they are not copied: give it Read and \
         DescribeConfigs on them there, or leave them out with 'mirror start --all --except PATTERN'"
    )
}
