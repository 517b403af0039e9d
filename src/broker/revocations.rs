//! Tells the connections of a SCRAM user or a delegation token when that is deleted.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker_partitions::context::Context;
use highwater_config::Layers;
use highwater_env::Shutdown;
use highwater_metadata::{Image, MetadataStore};
use highwater_security::sasl::StoredCredential;
use parking_lot::Mutex;

/// One signal for each stored credential that has been used to log in. The size limits of the
/// metadata bound their number.
#[derive(Debug, Default)]
pub(crate) struct Revocations(Mutex<HashMap<StoredCredential, Shutdown>>);

impl Revocations {
    /// Returns `None` if logins are to outlive their credentials.
    pub(crate) fn configured(context: &Context) -> Option<Arc<Self>> {
        let layers = Layers::from_statics(&context.settings.statics);
        if !layers.flag("highwater.revoke.deleted.credentials") {
            return None;
        }
        let revocations = Arc::new(Self::default());
        let listener = Arc::clone(&revocations);
        context.metadata.subscribe(Box::new(move |old, new| {
            if !Arc::ptr_eq(&old.opaque, &new.opaque) {
                listener.revoke_missing(new);
            }
        }));
        Some(revocations)
    }

    /// Returns a signal that is requested once `credential` is gone, which it may be already.
    pub(crate) fn watch(
        &self,
        metadata: &MetadataStore,
        credential: &StoredCredential,
    ) -> Shutdown {
        let mut signals = self.0.lock();
        // An image is published before its listeners run, so under the lock no deletion is missed.
        if metadata.image().has_credential(credential) {
            return signals.entry(credential.clone()).or_default().clone();
        }
        let revoked = Shutdown::default();
        revoked.request();
        revoked
    }

    fn revoke_missing(&self, image: &Image) {
        let mut signals = self.0.lock();
        for (_, signal) in signals.extract_if(|credential, _| !image.has_credential(credential)) {
            signal.request();
        }
    }
}
