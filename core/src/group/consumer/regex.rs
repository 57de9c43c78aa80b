//! Regular expression subscriptions (KIP-848, RE2 syntax).
//!
//! A group's patterns are matched against all topics when a pattern is added, when topics are
//! created, and every `group.consumer.regex.refresh.interval.ms`, but at most once every 10 s.

use alloc::sync::Arc;

use verdict_collections::ChunkSet;

use super::record::{ConsumerKey, ConsumerRecord, ResolvedRegex};
use super::update::ConsumerGroupUpdate;
use crate::group::GroupError;
use crate::pattern::compile_full_match;
use crate::types::TopicName;

/// Minimum time between two resolutions of a group's patterns, in ms.
const REFRESH_MIN_MS: i64 = 10_000;

/// The effect of a change to a member's pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RegexChange {
    None,
    /// The pattern changed and its topics are not resolved yet.
    Unresolved,
    /// The pattern changed and its topics are already resolved.
    Resolved,
}

impl ConsumerGroupUpdate<'_> {
    /// Handles a member's pattern changing from `old` to `new`. Its member record must already be
    /// applied.
    pub(super) fn regex_changed(
        &mut self,
        old: Option<&Arc<str>>,
        new: Option<&Arc<str>>,
    ) -> Result<RegexChange, GroupError> {
        let mut change = RegexChange::None;
        if old != new {
            change = RegexChange::Unresolved;
            if let Some(old) = old
                && self.group.subscribers(old) == 0
            {
                self.put_tombstone(ConsumerKey::Regex(old.clone()));
            }
            match new {
                Some(new) if self.group.subscribers(new) == 1 => {
                    compile_full_match(new)?;
                }
                Some(new) if self.group.regexes.contains_key(new) => {
                    change = RegexChange::Resolved;
                }
                Some(_) => {}
                None => change = RegexChange::Resolved,
            }
        }
        Ok(change)
    }

    pub(super) fn needs_regex_refresh(&self) -> bool {
        let patterns = self.group.pattern_count();
        if patterns == 0 {
            return false;
        }
        let Some(last) = self.group.regexes.values().next() else { return true };
        let age_ms = self.now.wall_ms.saturating_sub(last.at_ms);
        // Do not wait if the clock went backwards.
        if (0..=REFRESH_MIN_MS).contains(&age_ms) {
            return false;
        }
        let refresh_ms = i64::from(self.config.consumer.regex_refresh_interval_ms);
        patterns != self.group.regexes.len()
            || u64::try_from(last.version).unwrap_or(0) < self.topics.created_version
            || !(0..=refresh_ms).contains(&age_ms)
    }

    pub(super) fn resolve_regexes(&mut self, may_describe: &dyn Fn(&TopicName) -> bool) {
        let mut bump = false;
        for pattern in self.group.patterns() {
            // An invalid pattern can only come from a loaded record, and matches nothing.
            let matcher = compile_full_match(&pattern).ok();
            let names = self.topics.all_names();
            let topics: ChunkSet<_> = names
                .filter(|name| matcher.as_ref().is_some_and(|one| one.is_match(name.as_str())))
                .filter(|name| may_describe(name))
                .cloned()
                .collect();
            let former = self.group.regexes.get(&pattern);
            bump |= former.map_or(!topics.is_empty(), |former| former.topics != topics);
            let version = i64::try_from(self.topics.version).unwrap_or(i64::MAX);
            let at_ms = self.now.wall_ms;
            let resolved = Arc::new(ResolvedRegex { topics, version, at_ms });
            self.put(ConsumerKey::Regex(pattern), ConsumerRecord::Regex(resolved));
        }
        self.put_epoch(bump.then_some(format_args!("a pattern matches other topics")));
    }
}
