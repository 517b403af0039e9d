//! The few calls of etcd's v3 JSON gateway that a cluster needs. All exist in etcd 3.4.
//!
//! Calls stay with one member for as long as it responds. A call that finds it unavailable tries
//! each other member once, which is safe because every call may be repeated.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_config::EtcdSettings;
use highwater_env::{Clock, Mistake};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::client::{EtcdError, Found, Pairs};
use super::http::{Http, Reply};

/// Limits what an error quotes of a response.
const MESSAGE_CHARS_MAX: usize = 300;

/// The gRPC status codes that the gateway passes on.
const INVALID_ARGUMENT: i64 = 3;
const NOT_FOUND: i64 = 5;
const PERMISSION_DENIED: i64 = 7;
const FAILED_PRECONDITION: i64 = 9;
const UNAUTHENTICATED: i64 = 16;

/// The result of a login. It has no token if etcd needs none.
#[derive(Clone, Debug)]
struct Login {
    token: Option<String>,
}

/// Its methods are those of [`Etcd`](super::Etcd).
#[derive(Debug)]
pub(super) struct Gateway {
    settings: EtcdSettings,
    clock: Arc<dyn Clock>,
    http: Http,
    /// Counts the members that were found unavailable, and so selects the endpoint.
    failures: AtomicUsize,
    login: Mutex<Option<Login>>,
}

impl Gateway {
    /// Sends no request. Blocks to read certificates.
    pub(super) fn new(settings: EtcdSettings, clock: Arc<dyn Clock>) -> Result<Self, EtcdError> {
        let http = Http::new(&settings).map_err(EtcdError::Rejected)?;
        Ok(Self { settings, clock, http, failures: AtomicUsize::new(0), login: Mutex::default() })
    }

    pub(super) async fn get(&self, key: &str) -> Result<Found, EtcdError> {
        let reply = self.call("kv/range", json!({ "key": self.key(key) })).await?;
        let revision = integer(&reply["header"]["revision"]).ok_or_else(malformed)?;
        Ok(Found { value: first_value(&reply)?, revision })
    }

    pub(super) async fn get_each<const N: usize>(
        &self,
        keys: [&str; N],
    ) -> Result<[Option<Vec<u8>>; N], EtcdError> {
        let reads = keys.map(|key| json!({ "request_range": { "key": self.key(key) } }));
        let reply = self.call("kv/txn", json!({ "success": reads.as_slice() })).await?;
        let values: Result<Vec<_>, _> = (0..N).map(|number| value_read(&reply, number)).collect();
        values?.try_into().map_err(|_| malformed())
    }

    pub(super) async fn get_all(&self) -> Result<(Pairs, i64), EtcdError> {
        let reply = self.call("kv/range", self.whole_prefix()).await?;
        let revision = integer(&reply["header"]["revision"]).ok_or_else(malformed)?;
        let pair = |pair: &Value| {
            let key = bytes(&pair["key"])?;
            let name = key.get(self.settings.prefix.len() + 1..).ok_or_else(malformed)?;
            Ok((String::from_utf8_lossy(name).into_owned(), bytes(&pair["value"])?))
        };
        let pairs: Result<_, _> = reply["kvs"].as_array().into_iter().flatten().map(pair).collect();
        Ok((pairs?, revision))
    }

    pub(super) async fn compare_and_swap(
        &self,
        key: &str,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
        lease: i64,
    ) -> Result<Option<Vec<u8>>, EtcdError> {
        let is_blind = Mistake::TrustTheLock.is_planted() && key == super::state::KEY;
        let key = self.key(key);
        let compare = match old {
            Some(old) => json!({ "key": key, "target": "VALUE", "value": STANDARD.encode(old) }),
            None => json!({ "key": key, "target": "CREATE", "create_revision": "0" }),
        };
        let change = match new.map(|new| STANDARD.encode(new)) {
            Some(value) => {
                json!({ "request_put": { "key": key, "value": value, "lease": lease.to_string() } })
            }
            None => json!({ "request_delete_range": { "key": key } }),
        };
        let request = json!({
            "compare": if is_blind && old.is_some() { json!([]) } else { json!([compare]) },
            "success": [change],
            "failure": [{ "request_range": { "key": key } }],
        });
        let reply = self.call("kv/txn", request).await?;
        if reply["succeeded"] == true { Ok(new.map(<[u8]>::to_vec)) } else { value_read(&reply, 0) }
    }

    pub(super) async fn renew(&self, lease: i64, period: Duration) -> Result<bool, EtcdError> {
        let id = lease.to_string();
        let reply = self.call("lease/keepalive", json!({ "ID": id })).await?;
        if integer(&reply["result"]["TTL"]) > Some(0) {
            return Ok(true);
        }
        let seconds = period.as_millis().div_ceil(1_000).to_string();
        self.call("lease/grant", json!({ "ID": id, "TTL": seconds })).await.map(|_| false)
    }

    pub(super) async fn revoke(&self, lease: i64) {
        let _ = self.call("lease/revoke", json!({ "ID": lease.to_string() })).await;
    }

    /// Returns false if the watch has ended without a change.
    pub(super) async fn watch(&self, revision: i64) -> bool {
        let mut range = self.whole_prefix();
        range["start_revision"] = revision.saturating_add(1).to_string().into();
        let request = json!({ "create_request": range });
        let token = self.login.lock().clone().and_then(|login| login.token);
        self.http.watch(self.url("watch"), token.as_deref(), request.to_string()).await
    }

    async fn call(&self, method: &str, request: Value) -> Result<Value, EtcdError> {
        let mut members_left = self.settings.endpoints.len();
        loop {
            let failures = self.failures.load(Ordering::Relaxed);
            let timeout = self.settings.lease / 2;
            let silent = |_| Err(EtcdError::Unavailable(format!("no response within {timeout:?}")));
            let attempt = self.clock.timeout(timeout, self.post_logged_in(method, &request));
            let result = attempt.await.unwrap_or_else(silent);
            // A rejection may come from a proxy in front of one member.
            if !matches!(result, Err(EtcdError::Unavailable(_) | EtcdError::Rejected(_))) {
                return result;
            }
            self.failures.fetch_max(failures + 1, Ordering::Relaxed);
            members_left -= 1;
            if members_left == 0 {
                return result;
            }
        }
    }

    async fn post_logged_in(&self, method: &str, request: &Value) -> Result<Value, EtcdError> {
        let cached = self.login.lock().clone();
        if let Some(Login { token }) = cached {
            match self.post(method, token.as_deref(), request).await {
                // The token has expired, or authentication was switched on or off.
                Err(EtcdError::Rejected(_)) => {}
                // Not every release of etcd has a code for an outdated token.
                Err(error @ EtcdError::Unavailable(_)) => {
                    *self.login.lock() = None;
                    return Err(error);
                }
                result => return result,
            }
        }
        let login = self.log_in().await?;
        *self.login.lock() = Some(login.clone());
        self.post(method, login.token.as_deref(), request).await
    }

    /// Credentials may be deployed before authentication is enabled.
    async fn log_in(&self) -> Result<Login, EtcdError> {
        let Some((name, password)) = &self.settings.login else { return Ok(Login { token: None }) };
        let request = json!({ "name": name, "password": password });
        let token = match self.post("auth/authenticate", None, &request).await {
            Err(EtcdError::Rejected(text)) if text.contains("authentication is not enabled") => {
                None
            }
            reply => Some(reply?["token"].as_str().ok_or_else(malformed)?.to_owned()),
        };
        Ok(Login { token })
    }

    async fn post(
        &self,
        method: &str,
        token: Option<&str>,
        request: &Value,
    ) -> Result<Value, EtcdError> {
        let reply = self.http.post(self.url(method), token, request.to_string()).await;
        parse(reply.map_err(EtcdError::Unavailable)?)
    }

    fn url(&self, method: &str) -> String {
        let endpoints = &self.settings.endpoints;
        let endpoint = &endpoints[self.failures.load(Ordering::Relaxed) % endpoints.len()];
        format!("{endpoint}/v3/{method}")
    }

    /// `0` is the character after `/`.
    fn whole_prefix(&self) -> Value {
        let end = STANDARD.encode(format!("{}0", self.settings.prefix));
        json!({ "key": self.key(""), "range_end": end })
    }

    fn key(&self, name: &str) -> String {
        STANDARD.encode(format!("{}/{name}", self.settings.prefix))
    }
}

fn parse((status, body): Reply) -> Result<Value, EtcdError> {
    let reply: Value = serde_json::from_slice(&body).unwrap_or_default();
    if status == 200 && reply.is_object() && reply["error"].is_null() {
        return Ok(reply);
    }
    // A streaming call reports its error in an object of its own.
    let error = if reply["error"].is_object() { &reply["error"] } else { &reply };
    // The gateway's own errors are plain text.
    let plain = || {
        let body = String::from_utf8_lossy(&body);
        format!("expected etcd's JSON gateway (--enable-grpc-gateway), got HTTP {status}: {body}")
    };
    let text = error["message"].as_str().map_or_else(plain, str::to_owned);
    let message: String =
        text.chars().filter(|c| !c.is_control()).take(MESSAGE_CHARS_MAX).collect();
    Err(match integer(&error["code"]).or_else(|| integer(&error["grpc_code"])) {
        _ if message.contains("database space exceeded") => EtcdError::NoSpace,
        // A grant that was thought to have failed may have arrived late.
        Some(NOT_FOUND | FAILED_PRECONDITION) if message.contains("lease") => {
            EtcdError::Lease(message)
        }
        Some(INVALID_ARGUMENT | PERMISSION_DENIED | FAILED_PRECONDITION | UNAUTHENTICATED) => {
            EtcdError::Rejected(message)
        }
        None if status < 500 && status != 429 => EtcdError::Rejected(message),
        _ => EtcdError::Unavailable(message),
    })
}

/// The value that operation `number` of a transaction has read.
fn value_read(reply: &Value, number: usize) -> Result<Option<Vec<u8>>, EtcdError> {
    let range = &reply["responses"][number]["response_range"];
    if range.is_object() { first_value(range) } else { Err(malformed()) }
}

fn first_value(range: &Value) -> Result<Option<Vec<u8>>, EtcdError> {
    range["kvs"].get(0).map(|pair| bytes(&pair["value"])).transpose()
}

/// The gateway omits empty fields.
fn bytes(field: &Value) -> Result<Vec<u8>, EtcdError> {
    STANDARD.decode(field.as_str().unwrap_or_default()).map_err(|_| malformed())
}

/// The gateway writes 64-bit integers as strings.
fn integer(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

fn malformed() -> EtcdError {
    EtcdError::Rejected("the response is not one of etcd; is this its client URL?".to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Responses of etcd 3.4.23.
    const REJECTED: [(u16, &str); 4] = [
        (
            400,
            r#"{"error":"etcdserver: user name is empty","message":"etcdserver: user name is empty","code":3}"#,
        ),
        (
            401,
            r#"{"error":"etcdserver: invalid auth token","message":"etcdserver: invalid auth token","code":16}"#,
        ),
        (
            403,
            r#"{"error":"etcdserver: permission denied","message":"etcdserver: permission denied","code":7}"#,
        ),
        (404, "404 page not found\n"),
    ];
    const TIMED_OUT: &str = r#"{"error":"etcdserver: request timed out","message":"etcdserver: request timed out","code":14}"#;
    const NO_SPACE: &str = r#"{"error":"etcdserver: mvcc: database space exceeded","message":"etcdserver: mvcc: database space exceeded","code":8}"#;
    const OF_LEASES: [(u16, &str); 2] = [
        (
            404,
            r#"{"error":"etcdserver: requested lease not found","message":"etcdserver: requested lease not found","code":5}"#,
        ),
        (
            412,
            r#"{"error":"etcdserver: lease already exists","message":"etcdserver: lease already exists","code":9}"#,
        ),
    ];

    #[test]
    fn only_errors_that_the_operator_must_correct_are_rejections() {
        for (status, body) in REJECTED {
            assert!(matches!(parse((status, body.into())), Err(EtcdError::Rejected(_))), "{body}");
        }
        for (status, body) in OF_LEASES {
            assert!(matches!(parse((status, body.into())), Err(EtcdError::Lease(_))), "{body}");
        }
        assert!(matches!(parse((503, TIMED_OUT.into())), Err(EtcdError::Unavailable(_))));
        assert_eq!(parse((429, NO_SPACE.into())), Err(EtcdError::NoSpace));
    }

    #[test]
    fn a_plain_text_error_is_quoted() {
        let error = parse((404, "404 page not found\n".into())).unwrap_err().to_string();
        assert!(error.ends_with("HTTP 404: 404 page not found"), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(27),
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_response_gives_a_value_or_one_short_line(
            status in prop_oneof![Just(200), 100..600_u16],
            field in "error|message|code|kvs",
            value in r#"\[\{"value":(1|"[a-z=]{0,5}")\}\]|"(\\n|.){0,400}"|-?[0-9]{1,25}|\{\}|.{0,9}"#,
        ) {
            let result = parse((status, format!("{{\"{field}\":{value}}}").into()));
            if let Err(error) = result.and_then(|reply| first_value(&reply)) {
                let text = error.to_string();
                prop_assert!(text.chars().count() <= MESSAGE_CHARS_MAX && !text.contains('\n'));
            }
        }
    }
}
