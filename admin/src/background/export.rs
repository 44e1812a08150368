//! Empties the backlog of one SIEM, in order. Nothing is given up, and nothing leaves it before the receiver has it.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::time::{sleep, timeout};

use crate::activity::Entry;
use crate::app::App;
use crate::model::Moment;
use crate::siem::Siem;

const PERIOD: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
const PAUSES: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(PERIOD).with_max_delay(LONGEST_PAUSE).without_max_times();
const SEND_LIMIT: Duration = Duration::from_secs(60);

/// Events in one request or connection. After a failure there are fewer, in case their size was the cause.
const BATCH: usize = 500;

pub async fn run(app: &App, siem: &Siem) {
    let mut size = BATCH;
    let mut pauses = PAUSES.build();
    loop {
        let sent = send_batch(app, siem, size).await;
        let before = std::mem::replace(&mut siem.progress.lock().failure, sent.clone().err());
        match sent {
            Ok(count) => {
                if count < size {
                    sleep(PERIOD).await;
                }
                (size, pauses) = ((size * 2).min(BATCH), PAUSES.build());
            }
            Err(cause) => {
                if before.as_ref() != Some(&cause) {
                    tracing::warn!(siem = siem.name, cause, "can't send events; they wait on the disk");
                }
                sleep(pauses.next().unwrap_or(LONGEST_PAUSE)).await;
                size = size.div_ceil(2);
            }
        }
    }
}

/// Returns how many events were delivered.
async fn send_batch(app: &App, siem: &Siem, size: usize) -> Result<usize, String> {
    let name = siem.name.clone();
    let waiting =
        app.activity.with(move |journal| journal.backlog(&name, size)).await.map_err(|problem| {
            // A backlog that can't be read must not look empty.
            siem.progress.lock().since.get_or_insert_with(Moment::now);
            problem.to_string()
        })?;
    {
        let mut progress = siem.progress.lock();
        progress.waiting = waiting.count;
        progress.since = waiting.oldest.first().map(|queued| queued.recorded);
    }
    let Some(last) = waiting.oldest.last() else { return Ok(0) };
    let sent = timeout(SEND_LIMIT, siem.send(&waiting.oldest)).await;
    sent.map_err(|_| "it doesn't answer".to_owned())?.map_err(|error| error.to_string())?;
    let exported = [Entry::Exported(siem.name.clone(), last.sequence)];
    app.activity
        .with(move |journal| journal.write(&exported))
        .await
        .map_err(|problem| problem.to_string())?;
    Ok(waiting.oldest.len())
}
