//! Searching, ordering and paging a list.

use std::cmp::Ordering;

use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

const DEFAULT_LIMIT: usize = 100;

#[derive(Clone, Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Page {
    /// Only names that contain this text, in any case.
    search: Option<String>,
    /// Only entries that contain each of these words, in any case, in their name or other text.
    filter: Option<String>,
    /// `asc` by default. Unknown values come last in either order. `relevance` orders names by how
    /// well they match `search`: those that start with it first, and shorter before longer.
    #[param(inline)]
    order: Option<Order>,
    /// The number of entries to skip.
    offset: Option<usize>,
    /// By default 100 topics, groups, subjects, connections or ACLs, and all of any other list.
    limit: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Order {
    Asc,
    Desc,
    Relevance,
}

/// The test of `search` and `filter`.
#[derive(Debug)]
pub struct Matcher {
    search: String,
    words: Vec<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Truncation {
    /// Lists at most this many topics of a group, and partitions of a member, a reset or a
    /// transaction.
    truncate: Option<usize>,
}

impl Page {
    /// For a list that is complete unless the caller sets a limit.
    pub fn unlimited_by_default(self) -> Self {
        Self { limit: self.limit.or(Some(usize::MAX)), ..self }
    }

    /// This page and all before it, for a list that is reduced while it is collected.
    pub fn with_earlier_pages(&self) -> Self {
        let limit = self.limit.unwrap_or(DEFAULT_LIMIT).saturating_add(self.offset.unwrap_or(0));
        Self { offset: None, limit: Some(limit), ..self.clone() }
    }

    /// For a response that has a total only if the caller has set a limit.
    pub fn total_if_limited(&self, total: usize) -> Option<usize> {
        self.limit.is_some_and(|limit| limit < usize::MAX).then_some(total)
    }

    pub fn matcher(&self) -> Matcher {
        let lower = |text: &Option<String>| text.as_deref().unwrap_or_default().to_lowercase();
        let mut words: Vec<_> = lower(&self.filter).split_whitespace().map(str::to_owned).collect();
        words.sort_unstable();
        words.dedup();
        Matcher { search: lower(&self.search), words }
    }

    /// Searches and pages a list that is complete by default, and is in its ascending order. Also
    /// returns [`Self::total_if_limited`].
    pub fn select<T>(
        self,
        entries: Vec<T>,
        name: impl Fn(&T) -> String,
    ) -> (Option<usize>, Vec<T>) {
        let page = self.unlimited_by_default();
        let matcher = page.matcher();
        let named = entries.into_iter().map(|entry| (name(&entry), entry));
        let matching = Vec::from_iter(named.filter(|(name, _)| matcher.matches(name)));
        let total = page.total_if_limited(matching.len());
        let listed = page.by_name(matching, |(name, _)| name);
        (total, listed.into_iter().map(|(_, entry)| entry).collect())
    }

    /// The page of `entries`, which are sorted by name.
    pub fn by_name<T>(&self, mut entries: Vec<T>, name: impl Fn(&T) -> &str) -> Vec<T> {
        match self.order {
            None | Some(Order::Asc) => {}
            Some(Order::Desc) => entries.reverse(),
            Some(Order::Relevance) => {
                let search = self.matcher().search;
                return self.by_key(entries, |entry| {
                    Some((!name(entry).to_lowercase().starts_with(&search), name(entry).len()))
                });
            }
        }
        self.cut(entries)
    }

    /// The page of `entries` in the order of `key`, which is computed once. Ties keep their order.
    pub fn by_key<T, K: Ord>(&self, entries: Vec<T>, key: impl Fn(&T) -> Option<K>) -> Vec<T> {
        let keys: Vec<_> = entries.iter().map(key).collect();
        let indexes = self.sorted_indexes(keys.len(), &|a, b| match (&keys[a], &keys[b]) {
            (Some(a), Some(b)) if self.order != Some(Order::Desc) => a.cmp(b),
            // This also puts `None` last.
            (a, b) => b.cmp(a),
        });
        let mut entries: Vec<_> = entries.into_iter().map(Some).collect();
        indexes.into_iter().filter_map(|index| entries[index].take()).collect()
    }

    /// Not generic, because each copy of a sort takes kilobytes of code.
    fn sorted_indexes(
        &self,
        count: usize,
        compare: &dyn Fn(usize, usize) -> Ordering,
    ) -> Vec<usize> {
        let mut indexes = Vec::from_iter(0..count);
        indexes.sort_by(|a, b| compare(*a, *b));
        self.cut(indexes)
    }

    /// The page of `entries`, which are in its order.
    pub fn cut<T>(&self, entries: Vec<T>) -> Vec<T> {
        let rest = entries.into_iter().skip(self.offset.unwrap_or(0));
        rest.take(self.limit.unwrap_or(DEFAULT_LIMIT)).collect()
    }
}

impl Matcher {
    pub fn matches(&self, name: &str) -> bool {
        self.matches_with(name, std::iter::empty::<&str>())
    }

    /// Tests only `search`, for a name whose other texts are expensive to find.
    pub fn may_match(&self, name: &str) -> bool {
        name.to_lowercase().contains(&self.search)
    }

    /// The words of the filter may also be in `texts`.
    pub fn matches_with(
        &self,
        name: &str,
        texts: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> bool {
        if self.search.is_empty() && self.words.is_empty() {
            return true;
        }
        let mut text = name.to_lowercase();
        if !text.contains(&self.search) {
            return false;
        }
        for other in texts {
            text.push(' ');
            text.push_str(&other.as_ref().to_lowercase());
        }
        self.words.iter().all(|word| text.contains(word))
    }
}

impl Truncation {
    /// Returns how many entries were removed, if any.
    pub fn apply<T>(self, entries: &mut Vec<T>) -> Option<usize> {
        let count = self.truncate.filter(|count| *count < entries.len())?;
        Some(entries.drain(count..).len())
    }
}
