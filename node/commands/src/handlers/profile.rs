//! `profile`, and `create` and `drop` of `system.profile`. They concern the member that answers.

use std::sync::Arc;

use bson::{Bson, Document, RawBsonRef, doc};
use coffer_access::Right;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, Filter, decode_document};
use coffer_replica::{Refusal, ServiceError, Weight};

use crate::arguments::{Arguments, as_double};
use crate::authorize::only_reads_profile;
use crate::call::Call;
use crate::monitor::profiler::{COLLECTION, DEFAULT_BYTES, Entries, MAX_BYTES, Settings};
use crate::read::validate_names;
use crate::reply::{Reply, count, long};

/// Changes the settings of the database, and returns those from before.
pub fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    validate_names(&call.database, None)?;
    call.pass_gate()?;
    let monitor = &call.context.monitor;
    let serving = call.context.serving()?;
    let changes = !only_reads_profile(&arguments);
    let default_ms = long(monitor.options.slow.as_millis());
    let old = monitor.profiler.read(&serving.engine, &call.database, |profile| profile.settings.clone());
    let old = old.unwrap_or(Settings { slow_ms: default_ms, sample_rate: 1.0, ..Settings::default() });
    let new = Settings {
        level: arguments
            .number("profile")?
            .filter(|level| (0..=2).contains(level))
            .map_or(old.level, |level| level as i32),
        slow_ms: arguments.number("slowms")?.unwrap_or(old.slow_ms),
        sample_rate: arguments.take("sampleRate").and_then(as_double).unwrap_or(old.sample_rate),
        filter: arguments.take("filter").map_or_else(|| Ok(old.filter.clone()), filter)?,
    };
    arguments.finish()?;
    if !(0.0..=1.0).contains(&new.sample_rate) {
        return Err(DocumentError::bad_value("'sampleRate' must be between 0.0 and 1.0 inclusive").into());
    }
    if changes {
        monitor.profiler.change(&serving.engine, &call.database, |profile| {
            if new.level > 0 {
                profile.collection.get_or_insert_with(|| Entries::new(DEFAULT_BYTES));
            }
            let is_default =
                (new.level, new.slow_ms, new.sample_rate) == (0, default_ms, 1.0) && new.filter.is_none();
            profile.settings = (!is_default).then_some(new);
            Ok(())
        })?;
    }
    let mut reply = doc! { "was": old.level, "slowms": coffer_document::int_or_long(old.slow_ms), "sampleRate": old.sample_rate };
    reply.extend(old.filter.map(|filter| ("filter".to_owned(), filter.0.clone().into())));
    Reply::new(reply, 0)
}

fn filter(given: RawBsonRef<'_>) -> Result<Option<Arc<(Document, Filter)>>, Refusal> {
    match given {
        RawBsonRef::String("unset") | RawBsonRef::Null => Ok(None),
        // It is tested for every operation, on Raft's threads.
        RawBsonRef::Document(raw)
            if crate::weight(raw.as_bytes().len(), [raw.as_bytes()]) == Weight::Light =>
        {
            let document = decode_document(raw.as_bytes())?;
            Ok(Some(Arc::new((document.clone(), Filter::parse(&document)?))))
        }
        _ => Err(Refusal::argument(
            "'filter' must be \"unset\", or a short filter of comparisons, without patterns or expressions",
        )),
    }
}

/// `create` or `drop`.
pub async fn define(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    validate_names(&call.database, None)?;
    call.require(Right::EnableProfiler, call.resource("")).await?;
    call.pass_gate()?;
    arguments.ignore(&[call.spec.name, "capped"]);
    let size = arguments.count("size")?.map_or(DEFAULT_BYTES, |size| size.min(MAX_BYTES as u64) as usize);
    arguments.finish()?;
    let serving = call.context.serving()?;
    let namespace = call.namespace(COLLECTION);
    let reply = call.context.monitor.profiler.change(&serving.engine, &call.database, |profile| {
        match call.spec.name {
            "create" if profile.collection.get_or_insert_with(|| Entries::new(size)).capacity == size => {
                Ok(doc! {})
            }
            "create" => Err(Refusal::new(
                ErrorCode::NamespaceExists,
                format!("{namespace} exists with another size: drop it first"),
            )),
            _ if profile.settings.as_ref().is_some_and(|settings| settings.level > 0) => Err(Refusal::new(
                ErrorCode::IllegalOperation,
                "turn off profiling before dropping system.profile",
            )),
            _ => Ok(profile
                .collection
                .take()
                .map(|_| doc! { "nIndexesWas": 0, "ns": namespace })
                .unwrap_or_default()),
        }
    });
    Reply::new(reply?, 0)
}

/// Its entry of `listCollections`, if it exists.
pub fn listing(call: &Call) -> Option<Document> {
    call.context.monitor.profiler.read(&call.context.serving().ok()?.engine, &call.database, |profile| {
        let options = doc! { "capped": true, "size": count(profile.collection.as_ref()?.capacity as u64) };
        Some(doc! { "name": COLLECTION, "type": "collection", "options": options, "info": { "readOnly": false } })
    })
}

/// Its documents, the oldest first. Those who may only read the database don't learn who else uses it.
pub fn documents(call: &Call) -> Result<Vec<Document>, ServiceError> {
    call.pass_gate()?;
    let engine = &call.context.serving()?.engine;
    let entries =
        call.context.monitor.profiler.read(engine, &call.database, |profile| profile.collection.clone());
    let mut documents = entries
        .unwrap_or_default()
        .documents
        .iter()
        .map(|entry| decode_document(entry))
        .collect::<Result<Vec<_>, _>>()?;
    if !call.may(Right::ReadProfile, call.resource("")) {
        let login = call.caller.identity.login.as_ref();
        let own = Bson::from(Vec::from_iter(
            login.map(|login| doc! { "user": &login.name.name, "db": &login.name.database }),
        ));
        for entry in documents.iter_mut().filter(|entry| entry.get("allUsers") != Some(&own)) {
            // A refusal names its user.
            for field in ["user", "allUsers", "client", "errMsg"] {
                entry.remove(field);
            }
        }
    }
    Ok(documents)
}
