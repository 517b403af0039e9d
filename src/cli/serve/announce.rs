//! What the process tells its surroundings once the broker is ready.

use std::io;

use highwater_app::Running;
use highwater_cli_base::process::write_line;
use highwater_config::Durability;
use highwater_env::Env;

/// Prints the startup line with the broker's addresses, regardless of the log level.
pub(crate) fn announce(env: &Env, running: &Running, durability: Durability) {
    let listed = |items: Vec<String>| items.join(", ");
    let settings = &running.broker().settings;
    let addresses = listed(running.addresses().iter().map(ToString::to_string).collect());
    let directories =
        listed(settings.log_dirs.iter().map(|path| path.display().to_string()).collect());
    let http =
        running.http_address().map(|address| format!(", http on {address}")).unwrap_or_default();
    let gateway = running.gateway_address().map(|address| format!(", gateway on {address}"));
    let http = http + &gateway.unwrap_or_default();
    let durability = match durability {
        Durability::Fsync => "fsync",
        Durability::Os => "os",
        Durability::Interval { .. } => "interval",
    };
    let (directories, durability) = match settings.etcd().and(settings.store_url()) {
        Some(store) => (store.to_string(), "cluster"),
        None => (directories, durability),
    };
    let version = env!("CARGO_PKG_VERSION");
    let ready_ms = env.clock.monotonic().as_millis();
    let line = format!(
        "highwater {version} listening on {addresses}{http}, data in {directories}, durability {durability}, ready in \
         {ready_ms} ms"
    );
    write_line(io::stdout, line);
}
