//! Stands between one connection and the handlers: carries out faults, and tells the history.
//!
//! A disturbed request is [`Outcome::Serial`], so its connection starts nothing else meanwhile. The
//! history learns of a response before the client does, so a report has all that a test has seen.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use highwater_broker::{Broker, off_thread};
use highwater_kafka::intercept::{Admitted, Call, Interceptor, InterceptorSource};
use highwater_kafka::{Disconnect, Outcome, Response, ResponsePart};
use highwater_observe::debug;
use highwater_types::PartitionIndex;
use highwater_types::wire::Malformed;
use parking_lot::Mutex;

use crate::faults::{self, Choice, Disturbance, Fault, Faults, Plan, Timing};
use crate::history::{Fate, History, Reader};
use crate::leaders;
use crate::message::Message;

/// A request and a response up to this size together are recorded on the async thread.
const INLINE_BYTES_MAX: usize = 8 * 1024;

/// What the connections of one broker share.
#[derive(Clone, Debug)]
pub(crate) struct Taps {
    pub(crate) faults: Arc<Faults>,
    /// `None` in the tests of the broker itself, some of which measure its memory.
    pub(crate) history: Option<Arc<History>>,
}

impl InterceptorSource for Taps {
    fn connect(&self, broker: &Arc<Broker>) -> Arc<dyn Interceptor> {
        Arc::new(Tap { shared: self.clone(), broker: Arc::clone(broker), reader: Mutex::default() })
    }
}

#[derive(Debug)]
struct Tap {
    shared: Taps,
    broker: Arc<Broker>,
    reader: Mutex<Reader>,
}

impl Interceptor for Tap {
    fn start(self: Arc<Self>, call: Call) -> Admitted {
        if let Some(stopping) = self.shared.faults.silenced_until() {
            return serial(async move {
                stopping.requested().await;
                Outcome::Close(Disconnect("the broker was isolated".to_owned()))
            });
        }
        let Choice { body, refusal, disturbance } = self.shared.faults.choose(&call, &self.broker);
        let call = match body {
            Some(body) => call.with_body(body),
            None => call,
        };
        let fault = disturbance.as_ref().map(|disturbance| Box::new(disturbance.fault.clone()));
        let tapped = TappedCall { tap: self, call, fault };
        let admitted = match (refusal, disturbance) {
            (Some(body), _) => {
                Admitted { outcome: Outcome::Ready(body.into()), uncounted_bytes: 0 }
            }
            (None, Some(disturbance)) => serial(tapped.clone().disturb(disturbance)),
            (None, None) => tapped.call.start(),
        };
        if tapped.tap.shared.history.is_none() {
            return admitted;
        }
        Admitted { outcome: tapped.recorded(admitted.outcome), ..admitted }
    }

    fn client_closed(&self) {
        self.reader.lock().is_closed = true;
    }
}

fn serial(effect: impl Future<Output = Outcome> + Send + 'static) -> Admitted {
    Admitted { outcome: Outcome::Serial(Box::pin(effect)), uncounted_bytes: 0 }
}

/// A request on its way through a tap.
#[derive(Clone)]
struct TappedCall {
    tap: Arc<Tap>,
    call: Call,
    fault: Option<Box<Fault>>,
}

impl TappedCall {
    async fn disturb(self, Disturbance { fault, plan, releases }: Disturbance) -> Outcome {
        let completed = match (&plan, fault.timing) {
            (_, Timing::BeforeEffect) => {
                self.record_refusals(&plan);
                None
            }
            (Plan::FailPart { failed, .. }, Timing::AfterEffect) => {
                let call = self.call.with_body(failed.clone());
                Some(Self { call, ..self.clone() }.take_effect().await)
            }
            (_, Timing::AfterEffect) => Some(self.clone().take_effect().await),
        };
        let broker = &self.tap.broker;
        match plan {
            Plan::Disconnect => return Outcome::Close(Disconnect("injected fault".to_owned())),
            Plan::Fail(response) => return Outcome::Ready(response.into()),
            Plan::FailPart { spared, errors, .. } => {
                let outcome = complete(self.call.with_body(spared).start().outcome).await;
                return rewrite(outcome, move |body| with_errors(&self.call, body, &errors)).await;
            }
            Plan::Throttle(duration) => {
                let outcome =
                    complete(completed.unwrap_or_else(|| self.call.start().outcome)).await;
                return rewrite(outcome, move |body| throttled(&self.call, body, duration)).await;
            }
            Plan::Delay(duration) => {
                let [removal, shutdown] = &releases;
                tokio::select! {
                    () = broker.env.clock.sleep(duration) => {}
                    () = removal.requested() => {}
                    () = shutdown.requested() => {}
                }
            }
            Plan::ExpireMember { group, member } => _ = broker.expire_member(&group, &member).await,
            Plan::MoveLeader { topic, partition } => {
                move_away(broker, Some((topic.as_str(), partition))).await;
            }
            Plan::MoveGroupCoordinator(id) => move_away(broker, broker.group_shard(&id)).await,
            Plan::MoveTransactionCoordinator(id) => {
                move_away(broker, broker.transaction_shard(&id)).await;
            }
        }
        completed.unwrap_or_else(|| self.call.start().outcome)
    }

    /// A log that does not know a producer accepts any sequence number. So the broker must learn of
    /// the batches that a fault refuses. Otherwise the next ones overtake them, and they are lost.
    fn record_refusals(&self, plan: &Plan) {
        let refused = match plan {
            _ if self.call.api().name != "Produce" => return,
            Plan::Fail(_) => self.call.clone(),
            Plan::FailPart { failed, .. } => self.call.with_body(failed.clone()),
            _ => return,
        };
        let Ok(request) = Message::request(&refused) else { return };
        let image = self.tap.broker.metadata.image();
        for topic in request.root.elements() {
            for entry in topic.elements() {
                if let Some(name) = topic.topic_name(&image)
                    && let Some(index) = entry.partition()
                    && let Some(records) = entry.bytes("records")
                {
                    let records = refused.body().slice_ref(records);
                    refused.session().record_refusal(name, PartitionIndex::new(index), records);
                }
            }
        }
    }

    /// Runs the handler, whose response the client may never get.
    async fn take_effect(self) -> Outcome {
        match complete(self.call.start().outcome).await {
            Outcome::Ready(response) => {
                Outcome::Ready(self.record_async(response, Fate::Withheld).await)
            }
            outcome => outcome,
        }
    }

    /// Tells the history what comes of `outcome`.
    fn recorded(self, outcome: Outcome) -> Outcome {
        let fate = match outcome {
            Outcome::Serial(effect) => {
                return Outcome::Serial(Box::pin(async move { self.recorded(effect.await) }));
            }
            Outcome::Ready(response) if self.is_small(&response) => {
                self.record(&response, Fate::Sent);
                return Outcome::Ready(response);
            }
            Outcome::Ready(response) => {
                return self.recorded(Outcome::Later(Box::pin(async { Ok(response) })));
            }
            Outcome::Later(pending) => {
                return Outcome::Later(Box::pin(async move {
                    match pending.await {
                        Ok(response) => Ok(self.record_async(response, Fate::Sent).await),
                        Err(disconnect) => {
                            self.record_async(Response::default(), Fate::Disconnected).await;
                            Err(disconnect)
                        }
                    }
                }));
            }
            Outcome::NoReply => Fate::NotRequested,
            Outcome::Close(_) => Fate::Disconnected,
        };
        Outcome::Serial(Box::pin(async move {
            self.record_async(Response::default(), fate).await;
            outcome
        }))
    }

    /// Compressed records may be many times larger than their request, so they are never small.
    fn is_small(&self, response: &Response) -> bool {
        self.call.body().len() + response.len() <= INLINE_BYTES_MAX
            && !response.parts.iter().any(is_in_file)
            && !History::must_decompress(&self.call)
    }

    async fn record_async(self, response: Response, fate: Fate) -> Response {
        if self.is_small(&response) {
            self.record(&response, fate);
            return response;
        }
        off_thread(move || {
            self.record(&response, fate);
            response
        })
        .await
    }

    fn record(&self, response: &Response, fate: Fate) {
        let Tap { shared, broker, reader } = &*self.tap;
        // If the records cannot be read, they cannot be sent either.
        if let Some(history) = &shared.history
            && let Ok(body) = contiguous(response)
        {
            let fault = self.fault.as_deref();
            history.record(broker, &self.call, (&body, fate), fault, &mut reader.lock());
        }
    }
}

/// Waits until nothing of `outcome` is pending.
async fn complete(mut outcome: Outcome) -> Outcome {
    loop {
        outcome = match outcome {
            Outcome::Serial(effect) => effect.await,
            Outcome::Later(response) => response.await.into(),
            Outcome::Ready(_) | Outcome::NoReply | Outcome::Close(_) => return outcome,
        };
    }
}

/// Replaces the body of a complete response.
async fn rewrite(
    outcome: Outcome,
    change: impl FnOnce(&[u8]) -> Result<BytesMut, Malformed> + Send + 'static,
) -> Outcome {
    let Outcome::Ready(response) = outcome else { return outcome };
    let changed = off_thread(move || {
        let body = change(&contiguous(&response)?).map_err(io::Error::other)?;
        io::Result::Ok(Response { memory: response.memory, ..body.into() })
    });
    changed.await.map_err(|error| Disconnect(format!("cannot inject a fault: {error}"))).into()
}

fn with_errors(call: &Call, body: &[u8], errors: &[u8]) -> Result<BytesMut, Malformed> {
    let mut response = Message::response(call, body)?;
    faults::merge(&mut response, Message::response(call, errors)?);
    Ok(response.encode())
}

fn throttled(call: &Call, body: &[u8], duration: Duration) -> Result<BytesMut, Malformed> {
    let millis = i32::try_from(duration.as_millis()).unwrap_or(i32::MAX).to_be_bytes();
    let mut response = Message::response(call, body)?;
    response.root.set("throttle_time_ms", &millis);
    Ok(response.encode())
}

/// A move fails while another one is in progress, or if the partition does not exist.
async fn move_away(broker: &Arc<Broker>, partition: Option<(&str, i32)>) {
    let Some((topic, index)) = partition else { return };
    let topic = topic.to_owned();
    let broker = Arc::clone(broker);
    if let Err(error) = off_thread(move || leaders::move_to_next(broker, &topic, index)).await {
        debug!(%error, "an injected fault did not move its partition");
    }
}

fn is_in_file(part: &ResponsePart) -> bool {
    matches!(part, ResponsePart::Records(slice) if slice.is_in_file())
}

/// Blocks if records are in a file.
fn contiguous(response: &Response) -> io::Result<Cow<'_, [u8]>> {
    if let [ResponsePart::Inline(body)] = &response.parts[..] {
        return Ok(Cow::Borrowed(body));
    }
    let mut body = Vec::with_capacity(response.len());
    for part in &response.parts {
        match part {
            ResponsePart::Inline(bytes) => body.extend_from_slice(bytes),
            ResponsePart::Records(slice) => body.append(&mut slice.load()?),
        }
    }
    Ok(Cow::Owned(body))
}
