//! A transaction marker arrives after it has been sent again, and after its producer has begun the
//! next transaction. With version 1 of the protocol, that has the same producer epoch.

use highwater_broker::TRANSACTION_STATE;
use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};

use super::stage::Stage;
use crate::client::coordinators::{self, Session};
use crate::client::data::{self, Acks, Isolation, LATEST};
use crate::client::{TopicPartition, TransactionalId, admin};
use crate::cluster::calls::Call;
use crate::cluster::traps::Catch;
use crate::ledger::Outcome;
use crate::support::scheduling::{Message, encode};

const PEER_TIMEOUT_MS: i64 = 10_000;

const SHARDS: [TopicPartition; 2] = [
    TopicPartition { topic: TRANSACTION_STATE, index: 0 },
    TopicPartition { topic: TRANSACTION_STATE, index: 1 },
];

/// The coordinator opens another link, and sends the marker again.
pub fn marker_on_a_replaced_link(stage: &mut Stage<'_>) -> Option<()> {
    Script::new("replaced-link", stage.first).run(stage, NewLinks::Pass, |_, _| Some(()))
}

/// The coordinator sends the marker to the next leader, and the partition then returns.
pub fn marker_for_an_earlier_leader_epoch(stage: &mut Stage<'_>) -> Option<()> {
    let script = Script::new("returned", stage.first);
    script.run(stage, NewLinks::Fail, |stage, session| {
        stage.move_to(script.at, stage.second)?;
        script.begin(stage, session)?;
        stage.move_to(script.at, script.leader)
    })
}

/// The next coordinator sends the marker, and the leader has not heard of the first one's death.
pub fn marker_of_a_dead_coordinator(stage: &mut Stage<'_>) -> Option<()> {
    let leader = stage.first;
    let script = Script::new("orphaned", leader);
    script.run(stage, NewLinks::Fail, |stage, _| {
        let sender = Some(stage.process(leader));
        stage.trap(sender, Call::Watch, Catch::FirstResponse);
        stage.crash(stage.controller);
        Some(())
    })
}

/// The shard moves while its marker is retried, and the next coordinator sends the marker first.
pub fn marker_of_a_former_coordinator(stage: &mut Stage<'_>) -> Option<()> {
    let script = Script::new("handed-over", stage.first);
    script.run(stage, NewLinks::Wait, |stage, session| {
        SHARDS.into_iter().try_for_each(|shard| stage.move_to(shard, stage.second))?;
        script.begin(stage, session)?;
        stage.skip(PEER_TIMEOUT_MS + 1_500);
        Some(())
    })
}

/// Those from the coordinator to the leader, after the link with the marker has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewLinks {
    Pass,
    Fail,
    /// Until the next transaction has begun.
    Wait,
}

#[derive(Clone, Copy)]
struct Script {
    id: TransactionalId,
    at: TopicPartition,
    leader: i32,
}

impl Script {
    fn new(name: &'static str, leader: i32) -> Self {
        let id = TransactionalId { name, uses_version_2: false };
        Self { id, at: TopicPartition { topic: name, index: 0 }, leader }
    }

    /// `resend` makes some coordinator send the marker again.
    fn run(
        self,
        stage: &mut Stage<'_>,
        new_links: NewLinks,
        resend: impl FnOnce(&mut Stage<'_>, Session) -> Option<()>,
    ) -> Option<()> {
        admin::create_topic(&mut stage.world.node, self.at.topic, 1, &admin::configs(&[])).ok()?;
        stage.assign(self.at, self.leader)?;
        let producer = stage.retry(|node| coordinators::init_producer(node, Some(self.id)))?;
        let coordinators = [stage.controller, stage.second];
        for shard in SHARDS {
            stage.retry(|node| admin::reassign(node, shard, &coordinators))?;
        }
        stage.settle();
        let result = self.race(stage, Session { id: self.id, producer }, new_links, resend);
        stage.settle();
        let aborted = stage.retry(|node| coordinators::init_producer(node, Some(self.id)));
        aborted.and(result)
    }

    fn race(
        self,
        stage: &mut Stage<'_>,
        session: Session,
        new_links: NewLinks,
        resend: impl FnOnce(&mut Stage<'_>, Session) -> Option<()>,
    ) -> Option<()> {
        self.produce(stage, session, 0)?;
        let marker = stage.trap_next(stage.controller, Call::ToBroker(self.leader));
        let links = (new_links != NewLinks::Pass)
            .then(|| stage.trap_all(stage.controller, Call::ToBroker(self.leader)));
        coordinators::end_transaction(&mut stage.world.node, session, Outcome::Commit).ok()?;
        stage.until_caught(marker)?;
        resend(stage, session)?;
        let offset = self.produce(stage, session, 1)?;
        stage.open(marker);
        if let Some(links) = links.filter(|_| new_links == NewLinks::Wait) {
            stage.open(links);
            stage.skip(PEER_TIMEOUT_MS);
        }
        stage.pass(500);
        let stable_end = stage
            .retry(|node| data::list_offset(node, self.at, LATEST, Isolation::ReadCommitted))?;
        assert_eq!(stable_end, offset, "the last stable offset during the next transaction");
        Some(())
    }

    /// Waits until the previous transaction is complete.
    fn begin(self, stage: &mut Stage<'_>, session: Session) -> Option<()> {
        stage.retry(|node| coordinators::add_partition(node, session, self.at))
    }

    fn produce(self, stage: &mut Stage<'_>, session: Session, base_sequence: i32) -> Option<i64> {
        self.begin(stage, session)?;
        let template = BatchTemplate {
            transactional: true,
            producer_id: ProducerId::new(session.producer.id),
            producer_epoch: ProducerEpoch::new(session.producer.epoch),
            base_sequence,
            ..BatchTemplate::default()
        };
        let message = Message { timestamp: stage.world.node.now_ms(), ..Message::new("v") };
        let batch = encode(&[message], template);
        stage.retry(|node| {
            data::produce(node, self.at, batch.clone().into(), Acks::All, Some(self.id))
        })
    }
}
