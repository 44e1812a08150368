//! The same work on two databases, of which one has ten times the tickets. They take turns, since the speed of a
//! machine can change more between two runs than the size changes that of a query.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use bson::Document;

use super::{DATABASE, MongoDb, MongoWire, READ_TURN, Report, Sides, System, data, inserts, ratio, work};
use crate::bench::{idle, report::Growth};

/// A result is a ratio of four medians, and one scan can take twice as long as the next. So a row takes further turns
/// while its time lasts.
const MIN_TURNS: i32 = 5;
const MAX_TURNS: i32 = 21;
const ROW_TIME: Duration = Duration::from_secs(60);

/// A read of the small database is repeated for as long as that of the large one took, up to this many usual turns. The
/// median of short turns would leave out the stalls that every long one includes.
const MAX_STRETCH: u32 = 5;

/// Runs it with `all` tickets and with ten times as many, and stops both systems.
///
/// # Errors
/// If a command fails, or the answers differ.
pub async fn run(coffer: MongoWire, mongodb: MongoDb, all: i32) -> anyhow::Result<Report> {
    let addresses = [coffer.leader_address().await?, mongodb.primary().await?];
    let sizes = [all, all * 10];
    let mut databases =
        [load(&addresses, DATABASE, sizes[0]).await?, load(&addresses, "large", sizes[1]).await?];
    let mut growth = Vec::new();
    for (place, (name, _)) in work::reads(all).into_iter().enumerate() {
        let commands = |_| sizes.map(|size| work::local(work::reads(size).swap_remove(place).1));
        growth.push(measure(&mut databases, name, commands, READ_TURN).await?);
    }
    for (place, (name, _)) in work::writes(all, 0).into_iter().enumerate() {
        let commands = |turn| sizes.map(|size| work::writes(size, turn).swap_remove(place).1);
        growth.push(measure(&mut databases, name, commands, Duration::ZERO).await?);
    }
    Box::new(coffer).stop().await?;
    Box::new(mongodb).stop().await?;
    Ok(Report { growth, ..Report::new("growth") })
}

async fn load(addresses: &[String; 2], database: &'static str, all: i32) -> anyhow::Result<Sides> {
    let mut sides = Sides::open(addresses, database).await?;
    let commands = inserts(work::ACCOUNTS, all / data::PER_ACCOUNT, data::account)
        .chain(inserts(work::TICKETS, all, |number| data::ticket(number, all)))
        .chain([work::first_indexes()])
        .chain(work::builds().map(|(_, keys)| work::indexes(&keys)));
    for command in commands {
        sides.turn(command, Duration::ZERO).await?;
    }
    Ok(sides)
}

/// `commands` gives those of a turn, one for each database.
async fn measure(
    databases: &mut [Sides; 2],
    name: &str,
    commands: impl Fn(i32) -> [Document; 2],
    length: Duration,
) -> anyhow::Result<Growth> {
    idle::wait().await?;
    let mut times = [Vec::new(), Vec::new()];
    let begun = Instant::now();
    for turn in (0..MAX_TURNS).take_while(|turn| *turn < MIN_TURNS || begun.elapsed() < ROW_TIME) {
        let [small, large] = commands(turn);
        let large = databases[1].turn(large, length).await.context(name.to_owned())?;
        let as_long =
            Duration::from_secs_f64(large[0].min(large[1]) / 1e3).clamp(length, length * MAX_STRETCH);
        times[0].push(databases[0].turn(small, as_long).await.context(name.to_owned())?);
        times[1].push(large);
    }
    Ok(Growth { small: ratio(name, &times[0])?, large: ratio(&format!("{name}, tenfold"), &times[1])? })
}
