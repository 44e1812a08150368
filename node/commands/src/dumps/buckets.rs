//! `system.buckets.NAME`: a time series, packed when it is read and unpacked when it is inserted.
//!
//! Inserted buckets are also kept as they came, because the oplog of their dump changes them by offsets.

use bson::{Bson, DateTime, Document, doc};
use bytes::Bytes;
use coffer_document::{BucketLayout, BucketPacker, Collation, DocumentError, decode_document, decode_stored};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{CollectionOptions, CreateIndexes};
use coffer_replica::{Refusal, ServiceError};
use coffer_storage::{Cursor, Engine, FindQuery, RESTORED_BUCKETS_PREFIX};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::cursors::{Batches, Rows};
use crate::handlers::find;
use crate::read::{in_database, optional};
use crate::reply::{Reply, count, encode, write_errors};
use crate::write::{InsertBatch, Inserted, Write, run_insert};

/// Longer than a restore takes until it comes to its oplog.
const KEPT_SECONDS: i32 = 7 * 24 * 3600;

/// Of the measurements that are inserted together.
const BATCH_BYTES: usize = 4 << 20;

/// A time series.
#[derive(Clone)]
pub(super) struct Series {
    pub database: String,
    pub name: String,
    pub layout: BucketLayout,
    collation: Collation,
}

impl Series {
    /// `None` if the name is not that of one.
    pub async fn find(call: &Call, database: &str, name: &str) -> Result<Option<Self>, ServiceError> {
        Self::with_options(database, name, call.options_of(database, name).await?)
    }

    /// `None` if the options are not those of one.
    pub fn with_options(
        database: &str,
        name: &str,
        options: CollectionOptions,
    ) -> Result<Option<Self>, ServiceError> {
        let Some(series) = options.time_series else { return Ok(None) };
        // The buckets of a temporary time series are as private as its measurements.
        crate::write::validate_removed(database, name)?;
        let bucketing = series.bucketing.unwrap_or_default();
        let rounding_seconds = match bucketing.granularity.as_str() {
            "seconds" => 60,
            "minutes" => 3600,
            "hours" => 86_400,
            _ => bucketing.span_seconds,
        };
        let layout = BucketLayout {
            time_field: series.time_field,
            meta_field: series.meta_field,
            span_seconds: bucketing.span_seconds,
            rounding_seconds,
        };
        let collation = Collation::parse(&optional(&options.collation)?.unwrap_or_default())?;
        Ok(Some(Self { database: database.to_owned(), name: name.to_owned(), layout, collation }))
    }

    /// The collection of its kept buckets.
    pub fn kept(&self) -> String {
        format!("{RESTORED_BUCKETS_PREFIX}{}", self.name)
    }

    /// Keeps those buckets whose `_id`s are new.
    pub async fn keep(
        &self,
        write: &mut Write,
        buckets: &[Bytes],
        ordered: bool,
    ) -> Result<Inserted, ServiceError> {
        let expiry = encode(&doc! { "key": { "restored": 1 }, "expireAfterSeconds": KEPT_SECONDS })?;
        let index = |database_id| {
            Action::CreateIndexes(CreateIndexes {
                database_id,
                collection: self.kept(),
                specifications: vec![expiry.clone()],
            })
        };
        write.in_database(&self.database, index).await?;
        let dated = buckets.iter().map(|bucket| {
            let mut bucket = decode_document(bucket)?;
            bucket.insert("restored", DateTime::now());
            encode(&bucket)
        });
        let batch = InsertBatch::prepare(dated.collect::<Result<_, _>>()?, 0, &write.insert_ids(), ordered);
        run_insert(write, &self.database, &self.kept(), &batch, ordered, false).await
    }

    pub async fn insert(&self, write: &mut Write, measurements: Vec<Bytes>) -> Result<(), ServiceError> {
        let batch = InsertBatch::prepare(measurements, 0, &write.upsert_ids(), true);
        let inserted = run_insert(write, &self.database, &self.name, &batch, true, false).await?;
        inserted.errors.into_iter().next().map_or(Ok(()), |(_, refusal)| Err(refusal.into()))
    }

    /// As in MongoDB, a bucket that was restored before is a duplicate.
    async fn restore(
        self,
        mut write: Write,
        buckets: Vec<Bytes>,
        ordered: bool,
    ) -> Result<Inserted, ServiceError> {
        let unpack = |bucket: &Bytes| {
            coffer_storage::blocking(|| {
                self.layout
                    .unpack(&decode_document(bucket)?)?
                    .iter()
                    .map(encode)
                    .collect::<Result<Vec<_>, _>>()
            })
        };
        // Unpacked twice, so that a damaged one changes nothing and only few are in memory.
        buckets.iter().try_for_each(|bucket| unpack(bucket).map(drop))?;
        let kept = self.keep(&mut write, &buckets, ordered).await?;
        let is_new = |(place, _): &(usize, _)| {
            kept.errors.binary_search_by_key(place, |(refused, _)| *refused).is_err()
        };
        let new: Vec<_> = buckets.iter().enumerate().filter(is_new).take(kept.inserted as usize).collect();
        let mut waiting = Vec::new();
        let mut bytes = 0;
        for (_, bucket) in new {
            waiting.extend(unpack(bucket)?.into_iter().inspect(|measurement| bytes += measurement.len()));
            if bytes >= BATCH_BYTES {
                bytes = 0;
                self.insert(&mut write, std::mem::take(&mut waiting)).await?;
            }
        }
        self.insert(&mut write, waiting).await.map(|()| kept)
    }

    async fn dump(self, call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
        let (query, first) = find::read(call, arguments)?;
        let meta_field = &self.layout.meta_field;
        let scope = call.scope();
        if query.skip + query.limit > 0 || query.projection.is_some_and(|fields| !fields.is_empty()) {
            return Err(only_dumps().into());
        }
        let filter = query.filter.into_iter().map(|(path, condition)| match path.strip_prefix("meta") {
            Some(rest) if rest.is_empty() || rest.starts_with('.') => {
                Ok((format!("{meta_field}{rest}"), condition))
            }
            _ => Err(only_dumps()),
        });
        let filter = filter.collect::<Result<_, _>>()?;
        first
            .of_read(call, call.namespace(&query.collection), move |serving, cancel| {
                let measurements =
                    scope.query(serving, &self.database, "open a cursor", |database, state| {
                        serving.engine.queries().find(FindQuery {
                            filter,
                            state,
                            cancel,
                            ..self.query_in_bucket_order(database)
                        })
                    })?;
                let index = measurements.applied_index();
                Ok((Batches::new(self.pack(measurements)), index))
            })
            .await
    }

    /// All its measurements, in the order that [`Series::pack`] needs.
    pub fn query_in_bucket_order(&self, database: DatabaseId) -> FindQuery {
        let BucketLayout { time_field, meta_field, .. } = &self.layout;
        let sort = if meta_field.is_empty() {
            doc! { time_field: 1 }
        } else {
            doc! { meta_field: 1, time_field: 1 }
        };
        FindQuery { sort: Some(sort), ..FindQuery::new(database, self.name.clone()) }
    }

    /// The buckets of its measurements.
    pub fn pack(self, measurements: Cursor) -> impl Rows + 'static {
        Packed {
            measurements,
            packer: BucketPacker::new(self.layout, self.collation, rand::random()),
            is_done: false,
        }
    }

    /// The first match among its kept buckets or its measurements.
    pub async fn first(
        &self,
        call: &Call,
        collection: String,
        filter: Document,
    ) -> Result<Option<Document>, ServiceError> {
        let database = self.database.clone();
        let found = call.read("a bucket was looked up", move |serving| {
            in_database(serving, &database, "look up a bucket", |id| {
                serving
                    .engine
                    .queries()
                    .find(FindQuery { filter, limit: 1, ..FindQuery::new(id, collection) })?
                    .next_batch(1, 1)
            })
        });
        Ok(found.await?.first().map(|bytes| decode_stored(bytes)).transpose()?)
    }
}

fn only_dumps() -> DocumentError {
    DocumentError::invalid_options(
        "buckets exist only for dumps, which can filter by 'meta': query the time series itself",
    )
}

pub(super) async fn run(
    call: &Call,
    name: &str,
    mut arguments: Arguments<'_>,
) -> Result<Reply, ServiceError> {
    match (call.spec.name, Series::find(call, &call.database, name).await?) {
        ("find", Some(series)) => series.dump(call, arguments).await,
        ("find", None) => find::run(call, arguments).await,
        ("drop", None) => Reply::new(doc! {}, 0),
        (_, None) => {
            Err(Refusal::namespace_not_found("only a time series has buckets: create it first").into())
        }
        ("insert", Some(series)) => {
            let buckets = arguments.batch("documents")?;
            let ordered = call.ordered(&mut arguments)?;
            let kept = call
                .write(call.command_bytes + BATCH_BYTES, |write| series.restore(write, buckets, ordered))
                .await?;
            let mut reply = doc! { "n": count(kept.inserted) };
            reply.extend(
                (!kept.errors.is_empty())
                    .then(|| ("writeErrors".to_owned(), write_errors(&kept.errors).into())),
            );
            Reply::new(reply, 0)
        }
        (command, Some(series)) => {
            let mut forwarded = arguments.rest()?;
            forwarded.insert(command, name);
            for index in
                forwarded.get_array_mut("indexes").into_iter().flatten().filter_map(Bson::as_document_mut)
            {
                to_measurements(index, &series.layout);
            }
            Reply::new(call.run_inner(&call.database, forwarded, None).await?, 0)
        }
    }
}

/// Makes an index of buckets, as the oplog has it, the one that its user has asked for.
fn to_measurements(index: &mut Document, layout: &BucketLayout) {
    if let Some(Bson::Document(original)) = index.remove("originalSpec") {
        *index = original;
    } else if let Ok(key) = index.get_document_mut("key") {
        let rename = |path: &str| match path.strip_prefix("meta") {
            Some(rest) => format!("{}{rest}", layout.meta_field),
            None => path.splitn(3, '.').last().unwrap_or(path).to_owned(),
        };
        *key = key.iter().map(|(path, direction)| (rename(path), direction.clone())).collect();
    }
}

struct Packed {
    measurements: Cursor,
    packer: BucketPacker,
    is_done: bool,
}

impl Rows for Packed {
    fn next_batch(&mut self, _: usize, _: usize) -> Result<Vec<Bytes>, ServiceError> {
        while let Some(measurement) = Rows::next_batch(&mut self.measurements, 1, 1)?.pop() {
            if let Some(bucket) = self.packer.add(decode_stored(&measurement)?)? {
                return Ok(vec![encode(&bucket)?]);
            }
        }
        self.is_done = true;
        Ok(self.packer.finish().iter().map(encode).collect::<Result<_, _>>()?)
    }

    fn is_done(&self) -> bool {
        self.is_done
    }

    fn held_bytes(&self) -> usize {
        self.measurements.held_bytes()
    }

    fn is_gone(&self) -> bool {
        self.measurements.is_gone()
    }

    fn spill(&mut self, engine: &Engine, first: Option<Bytes>) -> Option<Bytes> {
        engine.queries().spill(&mut self.measurements, None);
        first
    }
}
