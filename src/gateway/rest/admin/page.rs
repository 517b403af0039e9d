//! Searching, ordering and paging a list.

use std::cmp::Reverse;

use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

const DEFAULT_LIMIT: usize = 100;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Page {
    /// Only names that contain this text, in any case.
    search: Option<String>,
    /// `asc` by default. Unknown values come last in either order.
    #[param(inline)]
    order: Option<Order>,
    /// The number of entries to skip.
    offset: Option<usize>,
    /// 100 by default.
    limit: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Order {
    Asc,
    Desc,
}

impl Page {
    /// Returns the test of `search`.
    pub(super) fn matcher(&self) -> impl Fn(&str) -> bool + use<> {
        let search = self.search.as_deref().unwrap_or_default().to_lowercase();
        move |name| search.is_empty() || name.to_lowercase().contains(&search)
    }

    /// The page of `entries`, which are sorted by name.
    pub(super) fn by_name<T>(&self, mut entries: Vec<T>) -> Vec<T> {
        if self.order == Some(Order::Desc) {
            entries.reverse();
        }
        self.cut(entries)
    }

    /// The page of `entries` in the order of `key`, which is computed once. Ties keep their order.
    pub(super) fn by_key<T, K: Ord>(
        &self,
        mut entries: Vec<T>,
        key: impl Fn(&T) -> Option<K>,
    ) -> Vec<T> {
        match self.order {
            Some(Order::Desc) => entries.sort_by_cached_key(|entry| Reverse(key(entry))),
            _ => entries.sort_by_cached_key(|entry| Reverse(key(entry).map(Reverse))),
        }
        self.cut(entries)
    }

    fn cut<T>(&self, entries: Vec<T>) -> Vec<T> {
        let rest = entries.into_iter().skip(self.offset.unwrap_or(0));
        rest.take(self.limit.unwrap_or(DEFAULT_LIMIT)).collect()
    }
}
