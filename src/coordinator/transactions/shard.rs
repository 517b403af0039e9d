//! The state machine that the broker runs: [`Transactions`], with commands that can also carry the
//! options of two-phase commit.

use super::delayed::PendingCommand;
use super::{
    TransactionCommand, TransactionEffect, TransactionRecord, TransactionReply, TransactionTimer,
    Transactions, TransactionsHard, TwoPhase,
};
use crate::machine::{Entry, InvalidRecord, KeyValue, Machine, Now, Token, Turn};

#[derive(Debug)]
pub struct TransactionShard(pub Transactions);

#[derive(Clone, Debug)]
pub struct TransactionRequest {
    pub command: TransactionCommand,
    /// Applies only to [`TransactionCommand::InitProducer`].
    pub two_phase: TwoPhase,
}

impl From<TransactionCommand> for TransactionRequest {
    fn from(command: TransactionCommand) -> Self {
        Self { command, two_phase: TwoPhase::default() }
    }
}

impl Machine for TransactionShard {
    type Command = TransactionRequest;
    type Reply = TransactionReply;
    type Record = TransactionRecord;
    type Hard = TransactionsHard;
    type Timer = TransactionTimer;
    type Errand = TransactionEffect;

    fn decide(&mut self, turn: &mut Turn<'_, Self>, request: TransactionRequest, token: Token) {
        turn.delegate(|turn| self.0.execute(turn, PendingCommand::new(request, token)));
    }

    fn expired(&mut self, turn: &mut Turn<'_, Self>, timer: TransactionTimer) {
        turn.delegate(|turn| self.0.expired(turn, timer));
    }

    fn loaded(&mut self, turn: &mut Turn<'_, Self>) {
        turn.delegate(|turn| self.0.loaded(turn));
    }

    fn image_changed(&mut self, turn: &mut Turn<'_, Self>) {
        turn.delegate(|turn| self.0.image_changed(turn));
    }

    fn apply(hard: &mut TransactionsHard, entry: &Entry<TransactionRecord>) {
        Transactions::apply(hard, entry);
    }

    fn apply_loss(hard: &mut TransactionsHard) {
        Transactions::apply_loss(hard);
    }

    fn encode(record: &TransactionRecord) -> KeyValue {
        Transactions::encode(record)
    }

    fn decode(
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<TransactionRecord>, InvalidRecord> {
        Transactions::decode(key, value)
    }

    fn state_bytes(&self, hard: &TransactionsHard) -> usize {
        self.0.state_bytes(hard)
    }

    fn grows(&self, hard: &TransactionsHard, request: &TransactionRequest) -> bool {
        self.0.grows(hard, &request.command)
    }

    fn is_slow(&self, hard: &TransactionsHard, request: &TransactionRequest, now: Now) -> bool {
        self.0.is_slow(hard, &request.command, now)
    }

    fn may_start_batch(record: &TransactionRecord) -> bool {
        Transactions::may_start_batch(record)
    }

    fn evict_idle(&mut self, turn: &mut Turn<'_, Self>) -> usize {
        turn.delegate(|turn| self.0.evict_idle(turn))
    }
}
