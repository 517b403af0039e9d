//! Released items that the broker no longer uses, kept for source compatibility.

use super::transactions::TransactionState;

impl TransactionState {
    /// The inverse of [`Self::name`]; case-sensitive, as in Kafka.
    #[doc(hidden)]
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }
}
