//! Empties the outboxes. Each recipient of a project gets its notices in order, and holds up no other recipient.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::alerts::{Notice, Recipient};
use crate::app::App;
use crate::model::{DAY, Id, Moment, Project, Target};
use crate::notices::{Failure, webhook};

const PERIOD: Duration = Duration::from_millis(250);

/// Long, because giving up on a receiver that then succeeds doubles a notice.
const SEND_LIMIT: Duration = Duration::from_secs(60);

/// The pauses between attempts double from one second. The pauses stay short, because a receiver that is back should hear of a
/// revocation soon.
const PAUSES: ExponentialBuilder =
    ExponentialBuilder::new().with_max_delay(Duration::from_secs(15)).without_max_times();

/// Outlasts a long weekend.
const GIVE_UP_AFTER: i64 = 4 * DAY;

/// Connections at once. Mail servers refuse many from one client.
const MAILS: usize = 4;
const WEBHOOKS: usize = 256;

struct Courier {
    app: Arc<App>,
    stop: CancellationToken,
    mails: Semaphore,
    webhooks: Semaphore,
}

pub async fn run(app: &Arc<App>, stop: &CancellationToken) {
    let mails = Semaphore::new(MAILS);
    let webhooks = Semaphore::new(WEBHOOKS);
    let courier = Arc::new(Courier { app: app.clone(), stop: stop.clone(), mails, webhooks });
    let mut senders: HashMap<(Id, Recipient), JoinHandle<_>> = HashMap::new();
    while stop.run_until_cancelled(sleep(PERIOD)).await.is_some() {
        senders.retain(|_, sender| !sender.is_finished());
        for organization in app.records.all() {
            for &project in organization.projects.keys() {
                let waiting: BTreeSet<_> = app
                    .books
                    .with(project, |book| book.outbox.iter().map(|notice| notice.to.clone()).collect());
                for to in waiting {
                    senders
                        .entry((project, to.clone()))
                        .or_insert_with(|| tokio::spawn(courier.clone().serve(organization.id, project, to)));
                }
            }
        }
    }
    futures::future::join_all(senders.into_values()).await;
}

impl Courier {
    /// Ends when nothing is left for `to`, or at a stop.
    async fn serve(self: Arc<Self>, organization: Id, project: Id, to: Recipient) -> Option<()> {
        let books = &self.app.books;
        let mut pauses = PAUSES.build();
        let places = if matches!(to, Recipient::Email(_)) { &self.mails } else { &self.webhooks };
        loop {
            let notice =
                books.with(project, |book| book.outbox.iter().find(|notice| notice.to == to).cloned());
            // Records the last notice as sent, and this one's alert as raised, before anything more goes out.
            books.save(project).await;
            let notice = notice?;
            let place = self.stop.run_until_cancelled(places.acquire()).await?;
            let current = self.app.records.get(organization)?.projects.get(&project)?.clone();
            let result = timeout(SEND_LIMIT, self.send(&current, &notice))
                .await
                .unwrap_or_else(|_| Err(Failure::temporary("timed out")));
            drop(place);
            match result {
                Ok(()) => books.with(project, |book| book.finish(notice.id, true)),
                Err(Failure::Temporary(reason))
                    if notice.alert.updated.plus(GIVE_UP_AFTER) > Moment::now() =>
                {
                    if notice.failure.is_empty() {
                        tracing::warn!(%project, notice = %notice.id, reason, "can't send a notice; retrying");
                    }
                    books.with(project, |book| {
                        book.outbox.iter_mut().find(|one| one.id == notice.id).map(|one| one.failure = reason)
                    });
                    self.stop.run_until_cancelled(sleep(pauses.next()?)).await?;
                }
                Err(Failure::Temporary(reason) | Failure::Permanent(reason)) => {
                    tracing::error!(%project, notice = %notice.id, reason, "gave up on a notice");
                    books.with(project, |book| book.finish(notice.id, false));
                }
            }
        }
    }

    async fn send(&self, project: &Project, notice: &Notice) -> Result<(), Failure> {
        let config = &self.app.config;
        match (&notice.to, &self.app.mailer) {
            (Recipient::Email(to), Some(mailer)) => mailer.send(config, project, notice, to).await,
            (Recipient::Email(_), None) => Err(Failure::temporary("no SMTP server is configured")),
            (Recipient::Webhook(id), _) => match project.webhook(*id) {
                Some(Target::Webhook { url, secret, .. }) => {
                    webhook::send(&config.notices.webhook_networks, project, notice, url, secret).await
                }
                _ => Err(Failure::Permanent("its webhook was removed".to_owned())),
            },
        }
    }
}
