//! Starts and stops the export to an OpenTelemetry collector, in a build that has it.

use crate::app::Running;
use crate::env::{self, Env};

/// Starts to export as the `OTEL_*` variables say. The returned future exports once more and stops.
#[cfg(feature = "gateway")]
pub(super) async fn start(env: &Env, running: &Running) -> impl Future<Output = ()> + use<> {
    use crate::broker::off_thread;
    use crate::broker::session::SessionFactory;
    use crate::gateway::{OtlpExport, OtlpSettings};

    let (settings, warnings) = off_thread(|| OtlpSettings::read(env::variables())).await;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let sessions = SessionFactory::new(std::sync::Arc::clone(running.broker()));
    OtlpExport::start(settings, env, &sessions).stop()
}

#[cfg(not(feature = "gateway"))]
pub(super) async fn start(_: &Env, _: &Running) -> impl Future<Output = ()> + use<> {
    if env::variables().iter().any(|(name, _)| name.starts_with("OTEL_")) {
        tracing::warn!("the OTEL_ variables have no effect in a build without the feature gateway");
    }
    std::future::ready(())
}
