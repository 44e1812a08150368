//! The activity of projects and organizations.

use schemars::JsonSchema;
use serde::Serialize;

use crate::activity::Filter;
use crate::api::call::{Call, MAX_PAGE, Page};
use crate::api::operation::{Operation, operation};
use crate::api::version::Prefix;
use crate::model::{Event, Id, Moment, Topic};
use crate::problem::{Problem, Result};
use crate::records::EventFilter;

pub fn operations() -> Vec<Operation> {
    let filters = &["eventType", "minDate", "maxDate"];
    let own = |route| {
        operation(
            route,
            "List the activity of console and members, newest first, also while all members are down",
            activity,
        )
        .under(&[Prefix::Coffer])
        .filters(&["topic", "from", "until", "search", "start"])
    };
    vec![
        own("GET G/activity"),
        own("GET O/activity"),
        operation("GET G/events", "List a project's events, newest first", list).filters(filters),
        operation("GET G/events/{eventId}", "Get an event of a project", get),
        operation("GET O/events", "List an organization's own events, newest first", list).filters(filters),
        operation("GET O/events/{eventId}", "Get an event of an organization", get),
    ]
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct EventView {
    id: Id,
    created: Moment,
    event_type_name: String,
    org_id: Id,
    group_id: Option<Id>,
    username: String,
    remote_address: Option<String>,
    description: String,
}

#[derive(Serialize, JsonSchema)]
struct ActivityPart {
    events: Vec<ActivityView>,
    /// `start` for the older events; null at the end.
    next: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ActivityView {
    topic: Topic,
    cluster_name: Option<String>,
    member_id: Option<u64>,
    #[serde(flatten)]
    event: EventView,
}

async fn activity(call: Call, (): ()) -> Result<ActivityPart> {
    let found = call.scope.activity(Filter::read(&call.query, MAX_PAGE)?).await?;
    let show = |mut event: Event| {
        let (cluster_name, member_id) =
            event.source.take().map(|source| (source.cluster_name, source.member)).unzip();
        ActivityView { topic: event.topic(), cluster_name, member_id, event: view(&call, event) }
    };
    Ok(ActivityPart {
        events: found.events.into_iter().map(show).collect(),
        next: found.next.map(|next| next.to_string()),
    })
}

fn view(call: &Call, event: Event) -> EventView {
    EventView {
        id: event.id,
        created: event.created,
        event_type_name: event.kind,
        org_id: call.scope.organization.id,
        group_id: event.project,
        username: event.author.name,
        remote_address: event.author.address.map(|address| address.to_string()),
        description: event.text,
    }
}

async fn list(call: Call, (): ()) -> Result<Page<EventView>> {
    let from = call.query.optional("minDate")?;
    let until = call.query.optional("maxDate")?;
    let (skip, limit) = call.range()?;
    let filter = EventFilter {
        project: Some(call.scope.project_id),
        id: None,
        kinds: call.query.all("eventType"),
        from,
        until,
    };
    let (events, total) = call.scope.events(filter, skip, limit).await?;
    call.page_of(total, events.into_iter().map(|event| view(&call, event)).collect())
}

async fn get(call: Call, (): ()) -> Result<EventView> {
    let filter = EventFilter {
        project: Some(call.scope.project_id),
        id: Some(call.path.required("eventId")?),
        ..EventFilter::default()
    };
    let event = call.scope.events(filter, 0, 1).await?.0.pop();
    Ok(view(&call, event.ok_or_else(|| Problem::not_found("RESOURCE_NOT_FOUND", "event"))?))
}
