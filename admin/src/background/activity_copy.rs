//! Keeps the activity on the local disk and in the records alike. Every step can be retried.

use std::collections::HashMap;

use crate::activity::{Entry, Position};
use crate::app::App;
use crate::model::{Id, Moment};
use crate::problem::Result;
use crate::records::EventFilter;

const BATCH: usize = 500;
/// Set once a new journal has the activity of the records.
const RESTORED: &str = "restored";
/// A change is logged moments after its time, perhaps by the command line on another machine.
const OVERLAP_SECONDS: i64 = 60;

#[derive(Default)]
pub struct ActivityCopy {
    is_restored: bool,
    /// How often the records were changed by others when the changes of each organization were last read.
    imported: HashMap<Id, u64>,
}

impl ActivityCopy {
    /// Returns whether more is to be sent.
    pub async fn step(&mut self, app: &App) -> Result<bool> {
        app.records.available()?;
        let reads = app.records.reads();
        let organizations = app.records.all();
        if !self.is_restored && !organizations.is_empty() {
            restore(app).await?;
            self.is_restored = true;
        }
        let unsent = app.activity.with(|journal| journal.unsent(BATCH)).await?;
        if !unsent.is_empty() {
            app.records.database.store_activity(&unsent).await?;
            write(app, unsent.iter().map(|(_, event)| Entry::Sent(Position::of(event))).collect()).await?;
        }
        for organization in organizations {
            if self.imported.get(&organization.id) != Some(&reads) {
                import_changes(app, organization.id).await?;
                self.imported.insert(organization.id, reads);
            }
        }
        Ok(unsent.len() == BATCH)
    }
}

async fn restore(app: &App) -> Result<()> {
    app.records.database.expire_activity().await?;
    let is_new = app.activity.with(|journal| journal.mark(RESTORED)).await? == 0;
    let mut after = String::new();
    while is_new && let Some(events) = app.records.database.read_activity(&mut after, BATCH as u64).await? {
        write(
            app,
            events.into_iter().map(|(organization, event)| Entry::Stored(organization, event)).collect(),
        )
        .await?;
    }
    write(app, vec![Entry::Mark(RESTORED.to_owned(), 1)]).await
}

/// Those of the command line, and those from before this journal.
async fn import_changes(app: &App, organization: Id) -> Result<()> {
    let name = move || format!("changes of {organization}");
    let now = Moment::now();
    let since = Moment(app.activity.with(move |journal| journal.mark(&name())).await?.cast_signed());
    let filter = EventFilter { from: Some(since.plus(-OVERLAP_SECONDS)), ..EventFilter::default() };
    for skip in (0..).step_by(BATCH) {
        let (events, total) = app.records.events(organization, &filter, skip, BATCH).await?;
        write(app, events.into_iter().map(|event| Entry::Stored(organization, event)).collect()).await?;
        if skip + BATCH >= total {
            break;
        }
    }
    write(app, vec![Entry::Mark(name(), now.0.cast_unsigned())]).await
}

async fn write(app: &App, entries: Vec<Entry>) -> Result<()> {
    app.activity.with(move |journal| journal.write(&entries)).await
}
