//! The `OTEL_*` environment variables of the OpenTelemetry specification.
//!
//! They are often set for a whole deployment, so an unusable value never prevents startup: it
//! causes a warning. Warnings do not quote values, because headers and URLs may hold secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use highwater_config::read_text_file;
use highwater_observe::spans::Sampler;
use highwater_security::Lookup;
use highwater_security::http_client::Endpoint;
use highwater_security::tls::ClientTls;
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};

#[derive(Debug)]
pub struct OtlpSettings {
    pub(super) metrics: Option<Signal>,
    pub(super) traces: Option<Signal>,
    pub(super) sampler: Sampler,
    pub(super) attributes: BTreeMap<String, String>,
}

/// Where and how often one signal is exported.
#[derive(Debug)]
pub(super) struct Signal {
    pub(super) endpoint: Endpoint,
    pub(super) headers: HeaderMap,
    pub(super) uses_gzip: bool,
    pub(super) timeout: Duration,
    pub(super) interval: Duration,
}

struct Variables {
    values: BTreeMap<String, String>,
    unread: BTreeSet<String>,
    warnings: Vec<String>,
}

impl OtlpSettings {
    /// Returns the settings and the warnings. Blocks to read certificates.
    pub fn read(variables: Vec<(String, String)>) -> (Self, Vec<String>) {
        let is_set =
            |(name, value): &(String, String)| name.starts_with("OTEL_") && !value.is_empty();
        let values: BTreeMap<_, _> = variables.into_iter().filter(is_set).collect();
        let unread = values.keys().cloned().collect();
        let mut variables = Variables { values, unread, warnings: Vec::new() };
        let is_enabled = !variables
            .get("OTEL_SDK_DISABLED")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let mut signal = |name, interval, default_ms| {
            is_enabled.then(|| variables.signal(name, interval, default_ms)).flatten()
        };
        let metrics = signal("METRICS", "OTEL_METRIC_EXPORT_INTERVAL", 60_000);
        let traces = signal("TRACES", "OTEL_BSP_SCHEDULE_DELAY", 5_000);
        let settings = Self {
            metrics,
            traces,
            sampler: variables.sampler(),
            attributes: variables.attributes(),
        };
        if is_enabled {
            for name in &variables.unread {
                variables.warnings.push(format!("{name} is not supported and has no effect"));
            }
        }
        // A general variable is read once for each signal.
        variables.warnings.sort_unstable();
        variables.warnings.dedup();
        (settings, variables.warnings)
    }
}

impl Variables {
    fn get(&mut self, name: &str) -> Option<String> {
        self.unread.remove(name);
        self.values.get(name).map(|value| value.trim().to_owned())
    }

    /// Parses a variable. If it is invalid, warns and treats it as not set.
    fn parsed<T>(&mut self, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let parsed = parse(&self.get(name)?);
        if parsed.is_none() {
            self.warnings.push(format!("{name} has an invalid or unsupported value; ignoring it"));
        }
        parsed
    }

    /// The name under which an exporter option applies to a signal: its own, or the general one.
    fn option(&mut self, signal: &str, option: &str) -> String {
        let own = format!("OTEL_EXPORTER_OTLP_{signal}_{option}");
        let general = format!("OTEL_EXPORTER_OTLP_{option}");
        self.unread.remove(&general);
        if self.values.contains_key(&own) { own } else { general }
    }

    fn signal(&mut self, signal: &str, interval: &str, default_ms: u64) -> Option<Signal> {
        let [endpoint, protocol, headers, compression, timeout] =
            ["ENDPOINT", "PROTOCOL", "HEADERS", "COMPRESSION", "TIMEOUT"]
                .map(|name| self.option(signal, name));
        let millis =
            |text: &str| text.parse::<u32>().ok().filter(|number| *number > 0).map(u64::from);
        let interval = Duration::from_millis(self.parsed(interval, millis).unwrap_or(default_ms));
        // A timeout of 0 means no limit.
        let limit = |text: &str| if text == "0" { Some(u32::MAX.into()) } else { millis(text) };
        let timeout = Duration::from_millis(self.parsed(&timeout, limit).unwrap_or(10_000));
        let is_gzip = |text: &str| {
            let text = text.to_ascii_lowercase();
            matches!(&*text, "gzip" | "none").then_some(text == "gzip")
        };
        let uses_gzip = self.parsed(&compression, is_gzip).unwrap_or(false);
        let mut headers = self.parsed(&headers, parse_headers).unwrap_or_default();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.extend(uses_gzip.then_some((CONTENT_ENCODING, HeaderValue::from_static("gzip"))));
        let files = TlsFiles::from_options(|option| {
            let variable = self.option(signal, option);
            TlsFile { path: self.get(&variable), variable }
        });
        let endpoint =
            self.endpoint(signal, &endpoint, &protocol, &files).unwrap_or_else(|cause| {
                self.warnings.push(format!("{} are not exported: {cause}", signal.to_lowercase()));
                None
            })?;
        Some(Signal { endpoint, headers, uses_gzip, timeout, interval })
    }

    /// Unlike the specification, there is no default endpoint.
    fn endpoint(
        &mut self,
        signal: &str,
        name: &str,
        protocol: &str,
        files: &TlsFiles,
    ) -> Result<Option<Endpoint>, String> {
        let exporter = format!("OTEL_{signal}_EXPORTER");
        let url = self.get(name);
        let protocol_value = self.get(protocol);
        let exporters = self.get(&exporter).map(|list| list.to_ascii_lowercase());
        let has_otlp = |list: &str| list.split(',').any(|name| name.trim() == "otlp");
        let url = match (
            exporters.as_deref().map(|list| if has_otlp(list) { "otlp" } else { list }),
            url,
        ) {
            (Some("none"), _) | (None, None) => return Ok(None),
            (Some("otlp") | None, Some(url)) => url,
            (Some("otlp"), None) => return Err(format!("{name} is not set")),
            (Some(_), _) => return Err(format!("{exporter} must be otlp or none")),
        };
        if protocol_value.is_some_and(|protocol| !protocol.eq_ignore_ascii_case("http/protobuf")) {
            return Err(format!("{protocol} must be http/protobuf"));
        }
        let is_https = url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"));
        let tls = if is_https { files.load()? } else { None }.map(|tls| tls.config);
        if !is_https {
            let unused =
                files.variables_set().map(|name| format!("{name} needs an https endpoint"));
            self.warnings.extend(unused);
        }
        let endpoint = if name.contains(signal) {
            Endpoint::parse_with_query(&url, tls)
        } else {
            let url = format!("{}/v1/{}", url.trim_end_matches('/'), signal.to_lowercase());
            Endpoint::parse(&url, tls)
        };
        endpoint.map(Some).map_err(|cause| format!("{name}: {cause}"))
    }

    fn sampler(&mut self) -> Sampler {
        let is_ratio = |ratio: &f64| (0.0..=1.0).contains(ratio);
        let ratio =
            self.parsed("OTEL_TRACES_SAMPLER_ARG", |text| text.parse().ok().filter(is_ratio));
        let sampler = self.parsed("OTEL_TRACES_SAMPLER", |name| {
            let name = name.to_ascii_lowercase();
            let root = name.strip_prefix("parentbased_");
            let ratio = match root.unwrap_or(&name) {
                "always_on" => 1.0,
                "always_off" => 0.0,
                "traceidratio" => ratio.unwrap_or(1.0),
                _ => return None,
            };
            Some(Sampler { is_parent_based: root.is_some(), ratio })
        });
        sampler.unwrap_or(Sampler { is_parent_based: true, ratio: 1.0 })
    }

    fn attributes(&mut self) -> BTreeMap<String, String> {
        let defaults =
            [("service.name", "highwater"), ("service.version", env!("CARGO_PKG_VERSION"))];
        let mut all = BTreeMap::from(defaults.map(|(key, value)| (key.into(), value.into())));
        all.extend(self.parsed("OTEL_RESOURCE_ATTRIBUTES", parse_pairs).unwrap_or_default());
        all.extend(self.get("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
        all
    }
}

fn parse_headers(text: &str) -> Option<HeaderMap> {
    let header = |(name, value): (String, String)| {
        let mut value = HeaderValue::try_from(value).ok()?;
        value.set_sensitive(true);
        Some((HeaderName::try_from(name).ok()?, value))
    };
    parse_pairs(text)?.into_iter().map(header).collect()
}

/// Parses `key=value,key=value`, whose values are percent-encoded.
fn parse_pairs(text: &str) -> Option<Vec<(String, String)>> {
    let pair = |text: &str| {
        let (key, value) = text.split_once('=')?;
        Some((key.trim().to_owned(), percent_decoded(value.trim())?))
    };
    text.split(',').filter(|pair| !pair.trim().is_empty()).map(pair).collect()
}

fn percent_decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

const FILE_BYTES_MAX: u64 = 4 << 20;

/// Each option of the exporter, with Kafka's setting that takes the contents of its file.
const OPTIONS: [(&str, &str); 3] = [
    ("CERTIFICATE", "ssl.truststore.certificates"),
    ("CLIENT_CERTIFICATE", "ssl.keystore.certificate.chain"),
    ("CLIENT_KEY", "ssl.keystore.key"),
];

/// A variable that may name a file.
struct TlsFile {
    variable: String,
    path: Option<String>,
}

/// The variables that name the PEM files for the collector of one signal, by Kafka's setting.
struct TlsFiles(BTreeMap<&'static str, TlsFile>);

struct LoadedFiles<'a> {
    files: &'a TlsFiles,
    /// By Kafka's setting.
    contents: BTreeMap<&'static str, String>,
}

impl TlsFiles {
    fn from_options(mut file_of: impl FnMut(&str) -> TlsFile) -> Self {
        Self(OPTIONS.map(|(option, setting)| (setting, file_of(option))).into())
    }

    fn variables_set(&self) -> impl Iterator<Item = &String> {
        self.0.values().filter(|file| file.path.is_some()).map(|file| &file.variable)
    }

    /// Returns `None` if neither the files nor the system have CA certificates. Blocks.
    fn load(&self) -> Result<Option<ClientTls>, String> {
        let mut contents = BTreeMap::new();
        for (setting, file) in &self.0 {
            let Some(path) = &file.path else { continue };
            let text = read_text_file(Path::new(path), FILE_BYTES_MAX)
                .map_err(|cause| format!("{}: {cause}", file.variable))?;
            contents.insert(*setting, text);
        }
        let loaded = LoadedFiles { files: self, contents };
        ClientTls::for_http(&loaded).map_err(|error| error.to_string())
    }
}

impl Lookup for LoadedFiles<'_> {
    fn text(&self, name: &str) -> Option<String> {
        self.contents.get(name).cloned()
    }

    fn key(&self, name: &str) -> String {
        self.files.0.get(name).map_or(name, |file| &file.variable).to_owned()
    }
}
