//! Tests of what a connection holds and reports while its commands wait.

use std::time::Duration;

use super::*;
use crate::real::redis::turns::Mode;

#[test]
fn the_arguments_of_a_read_count_until_it_is_answered() {
    let mut bench = Bench::new();
    bench.session.feed(format!("HMGET h {}\r\n", "f".repeat(1000)).as_bytes(), 0);
    assert!(bench.session.pending.held() > 1000);
    let (_, ticket) = bench.asked().remove(0);
    bench.deliver(ticket, "not a hash");
    assert!(bench.session.pending.held() < 1000);
}

#[tokio::test]
async fn a_wide_transaction_stands_still_once_it_has_long_waited_for_a_busy_key() {
    let mut bench = Bench::new();
    let lanes = Turns::lanes(&[Touch::write(&"hot".into())]);
    let turns = bench.session.server.turns.take(lanes, Mode::Exclusive).await;
    let others: String = (0..LANES_HELD_MAX * 2).map(|key| format!("SET k{key} v\r\n")).collect();
    bench.session.feed(format!("MULTI\r\nAPPEND hot 1\r\n{others}EXEC\r\n").as_bytes(), 0);
    for _ in 0..3 {
        tokio::task::yield_now().await;
    }
    tokio::time::sleep(Duration::from_millis(1100)).await;
    tokio::task::yield_now().await;
    assert!(!bench.session.is_working()());
    drop(turns);
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(bench.session.is_working()());
}
