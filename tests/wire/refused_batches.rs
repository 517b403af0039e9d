//! A batch never overtakes an earlier one of its producer that was refused for a passing reason.

use crate::calls::Session;
use crate::records::{batch, with_producer};

const KAFKA_STORAGE_ERROR: i16 = 56;

async fn send(session: &mut Session, producer: i64, sequence: i32) -> Result<i64, i16> {
    let records = with_producer(&batch(&[b"value"]), producer, 0, sequence);
    let response = session.produce("t", 0, records).await;
    if response.error_code == 0 { Ok(response.base_offset) } else { Err(response.error_code) }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_batches_behind_one_whose_log_could_not_be_opened_wait_for_its_retry() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let obstacle = session.broker.running.broker().settings.log_dirs[0].join("t-0");
    std::fs::write(&obstacle, "").unwrap();
    assert_eq!(send(&mut session, 7, 0).await, Err(KAFKA_STORAGE_ERROR));
    std::fs::remove_file(&obstacle).unwrap();
    for sequence in 1..3 {
        assert_eq!(send(&mut session, 7, sequence).await, Err(KAFKA_STORAGE_ERROR));
    }
    assert_eq!(send(&mut session, 8, 0).await, Ok(0), "another producer is not affected");
    for sequence in 0..4 {
        assert_eq!(send(&mut session, 7, sequence).await, Ok(i64::from(sequence) + 1));
    }
    session.broker.stop().await;
}
