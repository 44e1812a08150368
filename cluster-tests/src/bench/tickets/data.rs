//! The tickets of a help desk. A few values of each field are far more common than the others.

use bson::{DateTime, Document, doc};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

/// The tickets of an average account.
pub const PER_ACCOUNT: i32 = 10;

/// Values, each with the thousandths of the tickets that have it or an earlier one.
const STATES: [(&str, u32); 4] = [("escalated", 2), ("open", 60), ("waiting", 160), ("closed", 1000)];
const CHANNELS: [(&str, u32); 4] = [("fax", 3), ("phone", 150), ("chat", 450), ("mail", 1000)];

const WORDS: [&str; 8] = ["invoice", "login", "refund", "delivery", "broken", "late", "upgrade", "question"];

/// The one with this number, of `all`.
pub fn ticket(number: i32, all: i32) -> Document {
    let mut random = ChaCha8Rng::seed_from_u64(number.unsigned_abs().into());
    let [state, channel] = [STATES, CHANNELS].map(|shares| {
        let drawn = random.random_range(0..1000);
        shares[shares.partition_point(|(_, share)| *share <= drawn)].0
    });
    let account = random.random_range(0..all / PER_ACCOUNT);
    let replies: Vec<Document> = (0..random.random_range(1..5))
        .map(|_| {
            let text = [(); 4].map(|()| WORDS[random.random_range(0..WORDS.len())]).join(" ");
            doc! { "agent": random.random_range(0..2000), "minutes": random.random_range(1..60), "text": text }
        })
        .collect();
    doc! {
        "_id": number,
        "number": number,
        "account": account,
        "opened": DateTime::from_millis(i64::from(number) * 1000),
        "state": state,
        "channel": channel,
        "cost": random.random_range(0..1_000_000),
        "sender": { "mail": format!("{account:07}@example.com"), "town": format!("Town {}", account % 20_000) },
        "replies": replies,
    }
}

/// The account with this number.
pub fn account(number: i32) -> Document {
    doc! { "_id": number, "name": format!("Account {number}"), "plan": number % 4 }
}
