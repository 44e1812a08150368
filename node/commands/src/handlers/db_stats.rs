//! `dbStats`.

use bson::doc;
use coffer_keys::tenants::policy;
use coffer_replica::{GivenUp, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::{applied_index, in_database, validate_names};
use crate::reply::{Reply, count, scale};

/// Reports how much a database holds. One that does not exist holds nothing, but can be a tenant's already.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["dbStats", "dbstats", "freeStorage"]);
    let scale = scale(&mut arguments)?;
    arguments.finish()?;
    validate_names(&call.database, None)?;
    let database = call.database.clone();
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let measured = call.read("the database was measured", move |serving| {
        let applied_index = applied_index(serving);
        let stats = in_database(serving, &database, "measure a database", |database| {
            serving.engine.statistics().database_stats(database, &cancel)
        })?;
        let tenant = serving.engine.tenants().record_of_name(&database);
        Ok((stats, tenant, policy::match_of(serving, &database)?, applied_index))
    });
    let (stats, tenant, tenant_match, applied_index) = measured.await?;
    let size = |bytes: u64| count(bytes / scale);
    let disk = call.context.monitor.usage().totals;
    let mut reply = doc! {
        "db": call.database.as_str(),
        "collections": count(stats.collections),
        "views": crate::reply::count(stats.views),
        "objects": count(stats.documents),
        "avgObjSize": stats.data_size as f64 / stats.documents.max(1) as f64,
        "dataSize": size(stats.data_size),
        "storageSize": size(stats.storage_size),
        "indexes": count(stats.indexes),
        "indexSize": size(stats.index_size),
        "totalSize": size(stats.storage_size + stats.index_size),
        "scaleFactor": count(scale),
        "fsUsedSize": size(disk.disk_bytes.saturating_sub(disk.free_disk_bytes)),
        "fsTotalSize": size(disk.disk_bytes),
    };
    reply.extend(
        tenant.map(|tenant| ("tenant".to_owned(), doc! { "name": tenant.name, "key": tenant.key }.into())),
    );
    if let Some((name, pattern)) = tenant_match {
        reply.insert("tenantMatch", doc! { "name": name, "pattern": pattern });
    }
    Reply::new(reply, applied_index)
}
