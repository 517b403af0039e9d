use highwater_env::SeededRandom;

use super::*;

const START: Duration = Duration::from_secs(1000);

fn partition(number: i32) -> SessionPartition {
    SessionPartition {
        topic: SessionTopic::Name("t".into()),
        partition: PartitionIndex::new(number),
    }
}

fn params(offset: i64) -> PartitionFetchParams {
    PartitionFetchParams {
        offset: Offset::new(offset),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        bytes_max: 1000,
    }
}

fn request(session_id: i32, epoch: i32, requested: &[i32]) -> SessionRequest {
    SessionRequest {
        session_id,
        epoch,
        uses_topic_ids: false,
        asked: requested.iter().map(|&number| (partition(number), params(0))).collect(),
        forgotten: Vec::new(),
    }
}

fn summary(bytes: usize, high_watermark: i64) -> ReadSummary {
    ReadSummary {
        bytes,
        high_watermark: Offset::new(high_watermark),
        log_start: Offset::ZERO,
        must_send: MustSend::IfNew,
    }
}

fn error() -> ReadSummary {
    ReadSummary {
        bytes: 0,
        high_watermark: Offset::NONE,
        log_start: Offset::NONE,
        must_send: MustSend::Error,
    }
}

struct Client {
    sessions: FetchSessions,
    random: SeededRandom,
    now: Duration,
}

impl Client {
    fn new(slots: usize) -> Self {
        let sessions = FetchSessions::new(slots, &ByteBudget::new(usize::MAX));
        Self { sessions, random: SeededRandom::new(7), now: START }
    }

    fn fetch(
        &self,
        request: SessionRequest,
        summaries: &[ReadSummary],
    ) -> Result<SessionResponse, SessionError> {
        let fetch = self.sessions.begin(request, ReadConditions::default(), self.now)?;
        fetch.finish(&self.sessions, summaries, &Unwatched, self.now, &self.random)
    }

    /// Opens a session for empty `partitions`.
    fn open(&self, partitions: &[i32]) -> i32 {
        let summaries = vec![summary(0, 0); partitions.len()];
        self.fetch(request(0, 0, partitions), &summaries).expect("a full fetch").session_id
    }
}

/// Watches nothing, so every partition is read in every fetch.
struct Unwatched;

impl PartitionReads for Unwatched {
    fn topic_id(&self, _: usize) -> Option<TopicId> {
        None
    }

    fn watch_if_idle(&self, _: usize, _: &dyn Fn() -> Watcher) -> Option<Watch> {
        None
    }
}

fn partition_indexes(fetch: &SessionFetch) -> Vec<i32> {
    fetch.partitions.iter().map(|(partition, _)| partition.partition.get()).collect()
}

#[test]
fn a_full_fetch_opens_a_session_and_later_ones_send_only_what_is_new() {
    let client = Client::new(10);
    let id = client.open(&[0, 1, 2]);
    assert!(id > 0);
    let summaries = [summary(0, 0), summary(10, 5), summary(0, 3)];
    let response = client.fetch(request(id, 1, &[]), &summaries).unwrap();
    assert_eq!(response.session_id, id);
    assert_eq!(response.included, Included::Marked(vec![false, true, true]));
    // Partition 1 returned records and moved to the end, so the order is now 0, 2, 1.
    let response =
        client.fetch(request(id, 2, &[]), &[summary(0, 0), summary(0, 3), summary(0, 5)]);
    assert_eq!(response.unwrap().included, Included::Marked(vec![false, false, false]));
}

#[test]
fn partitions_that_got_records_are_served_last_next_time() {
    let client = Client::new(10);
    let id = client.open(&[0, 1, 2]);
    client.fetch(request(id, 1, &[]), &[summary(9, 1), summary(0, 0), summary(0, 0)]).unwrap();
    let fetch =
        client.sessions.begin(request(id, 2, &[]), ReadConditions::default(), START).unwrap();
    assert_eq!(partition_indexes(&fetch), [1, 2, 0]);
}

#[test]
fn a_request_changes_adds_and_forgets_partitions() {
    let client = Client::new(10);
    let id = client.open(&[0, 1]);
    let mut change = request(id, 1, &[2]);
    change.asked.push((partition(1), params(50)));
    change.forgotten.push(partition(0));
    let fetch = client.sessions.begin(change, ReadConditions::default(), START).unwrap();
    assert_eq!(fetch.partitions, [(partition(1), params(50)), (partition(2), params(0))]);
    let response =
        fetch.finish(&client.sessions, &[summary(0, 0); 2], &Unwatched, START, &client.random);
    let included = Included::Marked(vec![false, true]);
    assert_eq!(response.unwrap().included, included, "an added partition is always sent");
}

#[test]
fn an_error_is_always_sent_and_the_partition_is_resent_once_it_clears() {
    let client = Client::new(10);
    let id = client.open(&[0]);
    for epoch in 1..3 {
        let response = client.fetch(request(id, epoch, &[]), &[error()]).unwrap();
        assert_eq!(response.included, Included::Marked(vec![true]));
    }
    let response = client.fetch(request(id, 3, &[]), &[summary(0, 0)]).unwrap();
    assert_eq!(response.included, Included::Marked(vec![true]));
    let response = client.fetch(request(id, 4, &[]), &[summary(0, 0)]).unwrap();
    assert_eq!(response.included, Included::Marked(vec![false]));
}

#[test]
fn a_changed_log_start_offset_is_sent() {
    let client = Client::new(10);
    let id = client.open(&[0]);
    let moved = ReadSummary { log_start: Offset::new(3), ..summary(0, 0) };
    let response = client.fetch(request(id, 1, &[]), &[moved]).unwrap();
    assert_eq!(response.included, Included::Marked(vec![true]));
}

#[test]
fn an_unknown_session_a_wrong_epoch_and_mixed_topic_ids_are_rejected() {
    let client = Client::new(10);
    let id = client.open(&[0]);
    let begin =
        |request| client.sessions.begin(request, ReadConditions::default(), START).map(|_| ());
    assert_eq!(begin(request(id.wrapping_add(1).max(1), 1, &[])), Err(SessionError::NotFound));
    assert_eq!(begin(request(0, 1, &[])), Err(SessionError::NotFound));
    assert_eq!(begin(request(id, 2, &[])), Err(SessionError::WrongEpoch));
    let by_id = SessionRequest { uses_topic_ids: true, ..request(id, 1, &[]) };
    assert_eq!(begin(by_id), Err(SessionError::TopicIds));
    assert_eq!(begin(request(id, 1, &[])), Ok(()), "rejected requests leave the session intact");
}

#[test]
fn a_fetch_that_finishes_after_the_next_one_started_is_rejected() {
    let client = Client::new(10);
    let id = client.open(&[0]);
    let slow =
        client.sessions.begin(request(id, 1, &[]), ReadConditions::default(), START).unwrap();
    client.fetch(request(id, 2, &[]), &[summary(0, 0)]).unwrap();
    let late = slow.finish(&client.sessions, &[summary(5, 5)], &Unwatched, START, &client.random);
    assert_eq!(late, Err(SessionError::WrongEpoch));
}

#[test]
fn full_fetches_close_the_session_they_name() {
    let client = Client::new(10);
    let a = client.open(&[0]);
    let b = client.open(&[0]);
    let response = client.fetch(request(a, -1, &[0]), &[summary(0, 0)]).unwrap();
    assert_eq!(response.session_id, NO_SESSION);
    let response = client.fetch(request(b, 0, &[0]), &[summary(0, 0)]).unwrap();
    assert!(response.session_id != b && response.session_id > 0);
    assert_eq!(client.sessions.cache.len(), 1);
}

#[test]
fn a_session_that_forgets_everything_ends() {
    let client = Client::new(10);
    let id = client.open(&[0]);
    let mut change = request(id, 1, &[]);
    change.forgotten.push(partition(0));
    let response = client.fetch(change, &[]).unwrap();
    assert_eq!(response.session_id, NO_SESSION);
    assert_eq!(client.sessions.cache.len(), 0);
}

#[test]
fn a_full_cache_keeps_recent_sessions_and_evicts_stale_ones() {
    let mut client = Client::new(1);
    let first = client.open(&[0]);
    assert_eq!(client.open(&[0, 1]), NO_SESSION, "the first one is young");
    client.now += Duration::from_secs(121);
    let second = client.open(&[0]);
    assert!(second > 0 && second != first, "not used for two minutes");
}

#[test]
fn a_full_cache_evicts_an_old_session_only_for_a_larger_one() {
    let mut client = Client::new(1);
    let id = client.open(&[0, 1]);
    client.now += Duration::from_secs(121);
    client.fetch(request(id, 1, &[]), &[summary(0, 0); 2]).unwrap();
    assert_eq!(client.open(&[0, 1]), NO_SESSION);
    assert!(client.open(&[0, 1, 2]) > 0);
}

#[test]
fn the_session_epoch_wraps_to_one() {
    assert_eq!(next_epoch(i32::MAX), 1);
    assert_eq!(next_epoch(1), 2);
}

#[test]
fn without_slots_there_are_no_sessions() {
    assert_eq!(Client::new(0).open(&[0]), NO_SESSION);
}

#[test]
fn a_full_pool_evicts_idle_sessions_and_closes_one_that_outgrows_it() {
    // A pool of 64 KiB holds one session of 100 partitions.
    let budget = ByteBudget::new(256 << 10);
    let mut client = Client { sessions: FetchSessions::new(10, &budget), ..Client::new(0) };
    let hundred: Vec<i32> = (0..100).collect();
    let first = client.open(&hundred);
    assert_ne!(first, NO_SESSION);
    assert_eq!(client.open(&hundred), NO_SESSION, "the first is in use");
    client.now += Duration::from_secs(11);
    let second = client.open(&hundred);
    assert_ne!(second, NO_SESSION);
    assert_eq!(client.fetch(request(first, 1, &[]), &[]), Err(SessionError::NotFound));
    let more: Vec<i32> = (100..200).collect();
    assert_eq!(client.fetch(request(second, 1, &more), &[]), Err(SessionError::NotFound));
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn partitions_are_read_in_turns_when_memory_is_short() {
    let budget = ByteBudget::new(512 << 10);
    let client = Client { sessions: FetchSessions::new(10, &budget), ..Client::new(0) };
    let id = client.open(&(0..60).collect::<Vec<_>>());
    let _others = budget.try_take(budget.limit_bytes() - budget.used_bytes()).unwrap();
    let mut read = Vec::new();
    for epoch in 1..=2 {
        let fetch = client
            .sessions
            .begin(request(id, epoch, &[]), ReadConditions::default(), client.now)
            .unwrap();
        assert!(!fetch.may_wait());
        read.extend(partition_indexes(&fetch));
        let summaries = vec![summary(0, 0); fetch.partitions.len()];
        fetch.finish(&client.sessions, &summaries, &Unwatched, client.now, &client.random).unwrap();
    }
    assert_eq!(read, (0..60).collect::<Vec<_>>());
}
