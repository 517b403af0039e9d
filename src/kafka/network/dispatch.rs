//! Dispatching a request frame: parses the header, finds the API and passes the request to
//! admission.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::activity::{ClientConnection, Protocol, TrackedConnection};
use highwater_broker::session::{Caller, Session};
use highwater_broker::{BoxFuture, Broker};
use highwater_env::{ByteBudget, Pool};
use highwater_security::Principal;
use highwater_types::wire::Malformed;

use super::arrival_order::ArrivalOrder;
use super::header::{RequestHead, ResponseHead};
use super::sasl::{Gate, GatedRequest, LoginError, Reply};
use super::throttle::Metered;
use crate::admission::{self, Admitted};
use crate::api_table::{
    self, ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, API_VERSIONS, Api, Confirms, Route, SentTo,
};
use crate::handler::{Disconnect, Effect, Outcome};
use crate::intercept::{Call, Interceptor};
use crate::removed_versions;
use crate::request::RequestContext;

/// Looks up an API key. Tests substitute their own table.
pub type FindApi = fn(i16) -> Option<&'static Api>;

/// A request whose handler has returned.
#[derive(Debug)]
pub struct Started {
    /// `None` if the header is malformed or the API or version is unsupported.
    pub api: Option<&'static Api>,
    /// The API version of the request; -1 if `api` is `None`.
    pub version: i16,
    pub head: ResponseHead,
    /// When dispatch began, on the monotonic clock.
    pub read_at: Duration,
    pub outcome: Outcome,
    pub is_for_coordinator: bool,
    /// Memory that the request holds outside the budget until its response is sent.
    pub uncounted_bytes: usize,
    /// If set, no other request is started, and the connection closes after the response.
    pub then_close: Option<Box<LoginError>>,
}

/// Starts the requests of one connection, and owns the connection's session.
#[derive(Debug)]
pub struct Dispatch {
    session: Session,
    /// `None` without a gateway.
    connection: Option<TrackedConnection>,
    find: FindApi,
    /// On a SASL listener, decides which requests reach their handlers.
    gate: Option<Box<Gate>>,
    decoded_requests: Arc<ByteBudget>,
    /// The previous request's client id, as raw bytes and as text. It rarely changes on a
    /// connection.
    client_id: (Vec<u8>, Arc<str>),
    /// A request has shown that the client can reach the advertised address.
    is_past_bootstrap: bool,
    has_announced_offsets: bool,
    arrival_order: ArrivalOrder,
    /// `None` except in a test broker.
    pub(super) interceptor: Option<Arc<dyn Interceptor>>,
}

impl Dispatch {
    /// Opens the session of `caller`.
    pub fn new(
        broker: Arc<Broker>,
        caller: Caller,
        find: FindApi,
        arrival_order: ArrivalOrder,
    ) -> Self {
        let session = Session::new(broker, caller);
        let decoded_requests = session.memory_pool(Pool::DecodedRequests);
        Self {
            gate: session.sasl_listener().map(|listener| Box::new(Gate::new(Arc::clone(listener)))),
            connection: session.track_connection(Protocol::Kafka),
            session,
            find,
            decoded_requests,
            client_id: (Vec::new(), Arc::from("")),
            is_past_bootstrap: false,
            has_announced_offsets: false,
            arrival_order,
            interceptor: None,
        }
    }

    pub fn caller(&self) -> &Caller {
        self.session.caller()
    }

    pub fn connection(&self) -> Option<&Arc<ClientConnection>> {
        self.connection.as_deref()
    }

    /// Continues as the principal of a client certificate.
    pub fn authenticate_as(&mut self, principal: Principal) {
        self.session = self.session.authenticated_as(principal);
    }

    pub fn gate(&self) -> Option<&Gate> {
        self.gate.as_deref()
    }

    /// After a login, returns a future that completes when its user or token is deleted.
    pub fn take_revocation(&mut self) -> Option<BoxFuture<()>> {
        let revocation = self.gate.as_mut()?.take_revocation()?;
        Some(Box::pin(async move { revocation.requested().await }))
    }

    /// True if the client has announced the offsets of a transaction, and has not gone on.
    pub fn has_announced_offsets(&self) -> bool {
        self.has_announced_offsets
    }

    /// If a quota has throttled the client, returns the wait that must precede its next request.
    pub fn take_pause(&self) -> Option<BoxFuture<()>> {
        self.session.take_pause()
    }

    /// Passes a frame without a header to the SASL exchange, if there is one.
    pub fn bare_token(&mut self, token: &[u8]) -> Option<Reply> {
        Some(self.gate.as_mut()?.bare_token(&mut self.session, token))
    }

    /// Finds the API of a request, validates the body and calls the handler. Where Kafka closes the
    /// connection, the outcome is `Outcome::Close`.
    pub fn start(&mut self, frame: Bytes) -> Started {
        let read_at = self.session.clock().monotonic();
        let head = match RequestHead::parse(&frame) {
            Ok(head) => head,
            Err(malformed) => return rejected(read_at, format!("malformed header: {malformed}")),
        };
        let Some(api) = (self.find)(head.key) else {
            return rejected(read_at, format!("unsupported API key {}", head.key));
        };
        // librdkafka adds partitions in the background, also while it waits to send the offsets.
        if api.key != ADD_PARTITIONS_TO_TXN {
            self.has_announced_offsets = api.key == ADD_OFFSETS_TO_TXN;
        }
        let route = Route::from(api);
        let response_head = ResponseHead {
            correlation_id: head.correlation_id,
            tagged: api.has_tagged_response_header(head.version),
        };
        let version = head.version;
        let started = |outcome, uncounted_bytes, then_close| Started {
            api: Some(api),
            version,
            head: response_head,
            read_at,
            outcome,
            is_for_coordinator: matches!(api.confirms, Confirms::Coordinator | Confirms::Heartbeat),
            uncounted_bytes,
            then_close,
        };
        let gated = GatedRequest { api, version, frame: &frame, read_at };
        if let Some(reply) =
            self.gate.as_mut().and_then(|gate| gate.intercept(&mut self.session, gated))
        {
            return started(reply.outcome, 0, reply.failure.map(Box::new));
        }
        if !self.is_past_bootstrap && api.sent_to == SentTo::AdvertisedAddress {
            self.is_past_bootstrap = true;
            self.session.record_connected();
        }
        let is_served = api.versions.contains(&version)
            || api.unstable_version() == Some(version) && self.session.serves_unstable_versions();
        let Admitted { outcome, uncounted_bytes } = if is_served {
            self.call(route, version, frame)
        } else if api.key == API_VERSIONS {
            // Only ApiVersions responds to an unsupported version (KIP-511).
            Admitted { outcome: api_table::unsupported_api_versions(), uncounted_bytes: 0 }
        } else {
            match self.removed_version(route, version) {
                Ok(route) => self.call(route, version, frame),
                Err(reason) => return rejected(read_at, reason),
            }
        };
        started(outcome, uncounted_bytes, None)
    }

    /// The route for a version outside the API's current range, or the reason for refusing it.
    fn removed_version(&self, current: Route, version: i16) -> Result<Route, String> {
        let unsupported = || format!("unsupported version {version} of {}", current.api.name);
        let route = removed_versions::route(current, version).ok_or_else(unsupported)?;
        if self.session.serves_removed_versions() {
            return Ok(route);
        }
        Err(unsupported()
            + ", which Kafka 4 removed; upgrade the client or set highwater.legacy.api.versions=true")
    }

    pub fn leaders_can_move(&self) -> bool {
        self.session.leaders_can_move()
    }

    fn call(&mut self, route: Route, version: i16, frame: Bytes) -> Admitted {
        let api = route.api;
        let frame_bytes = frame.len();
        let request = match self.request(api, version, frame) {
            Ok(request) => request,
            Err(malformed) => {
                let text = format!("malformed {} v{version} request: {malformed}", api.name);
                return Admitted { outcome: Outcome::Close(Disconnect(text)), uncounted_bytes: 0 };
            }
        };
        // Before its login, a client is not yet the user whose quotas apply.
        let metered = self.session.metered(&request.client_id, frame_bytes);
        let Some(session) = metered.filter(|_| self.gate().is_none_or(Gate::is_ready)) else {
            return self.admit(route, request);
        };
        let request = RequestContext { session: session.clone(), ..request };
        let admitted = session.measure(|| self.admit(route, request));
        Admitted { outcome: Metered { session, api, version }.attach(admitted.outcome), ..admitted }
    }

    fn admit(&self, route: Route, request: RequestContext) -> Admitted {
        let confirmed = match route.api.confirms {
            Confirms::Nothing | Confirms::Heartbeat => self.session.catch_up_if_outdated(),
            Confirms::Leadership | Confirms::Coordinator => self.session.confirm_leadership(),
        };
        let Some(confirmed) = confirmed else {
            return start_handler(self.interceptor.clone(), route, request, &self.decoded_requests);
        };
        let interceptor = self.interceptor.clone();
        let pool = Arc::clone(&self.decoded_requests);
        let start = move |confirmed: Result<(), Disconnect>| match confirmed {
            Ok(()) => start_handler(interceptor, route, request, &pool).outcome,
            Err(disconnect) => Outcome::Close(disconnect),
        };
        let wait =
            async move { confirmed.await.map_err(|deposed| Disconnect(deposed.to_string())) };
        let effect: Effect = match route.api.confirms {
            Confirms::Coordinator => Box::pin(self.arrival_order.clone().start_after(wait, start)),
            Confirms::Nothing | Confirms::Heartbeat | Confirms::Leadership => {
                Box::pin(async move { start(wait.await) })
            }
        };
        Admitted { outcome: Outcome::Serial(effect), uncounted_bytes: 0 }
    }

    fn request(
        &mut self,
        api: &Api,
        version: i16,
        mut frame: Bytes,
    ) -> Result<RequestContext, Malformed> {
        let flexible = api.is_flexible(version);
        let (client_id, body_at) = RequestHead::parse_rest(&frame, flexible)?;
        let client_id = self.client_id(client_id);
        Ok(RequestContext {
            api_key: api.key,
            version,
            client_id,
            body: frame.split_off(body_at),
            session: self.session.clone(),
        })
    }

    /// Returns the client id as shared text. Invalid UTF-8 is replaced, as in Kafka's decoder.
    fn client_id(&mut self, bytes: &[u8]) -> Arc<str> {
        if self.client_id.0 != bytes {
            self.client_id = (bytes.to_vec(), String::from_utf8_lossy(bytes).into());
            if let Some(connection) = &self.connection {
                connection.set_client_id(&self.client_id.1);
            }
        }
        Arc::clone(&self.client_id.1)
    }
}

fn start_handler(
    interceptor: Option<Arc<dyn Interceptor>>,
    route: Route,
    request: RequestContext,
    pool: &Arc<ByteBudget>,
) -> Admitted {
    match interceptor {
        None => admission::start(route, request, pool),
        Some(interceptor) => interceptor.start(Call { route, request, pool: Arc::clone(pool) }),
    }
}

fn rejected(read_at: Duration, reason: String) -> Started {
    let head = ResponseHead { correlation_id: 0, tagged: false };
    let outcome = Outcome::Close(Disconnect(reason));
    Started {
        api: None,
        version: -1,
        head,
        read_at,
        outcome,
        is_for_coordinator: false,
        uncounted_bytes: 0,
        then_close: None,
    }
}
