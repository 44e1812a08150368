//! What is left of a tenant that has revoked its key, and what goes on meanwhile.

use bson::doc;
use coffer_client::InsertManyOptions;
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::mongo_connection::{MongoConnection, Refusal, refusal_code};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, invariants, wait_for};

use super::checker::{id_of, in_memory, is_in_files, open_tables, read_backups};
use super::{
    MARKER, OF_THE_SET, REVOKED, SOON, all_are, builder, count, create, create_for, marked, replace, run,
    until, until_cleaned,
};

/// Waits until all members have the same hashes of a database.
pub async fn assert_equal(cluster: &mut Cluster, database: &str) -> anyhow::Result<()> {
    let index = cluster.wait_converged(SOON).await?;
    let mut hashes = Vec::new();
    for member in cluster.members() {
        hashes.push(member.state_hash(database, index).await?.collections);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0] && !hash.is_empty()), "{hashes:?}");
    Ok(())
}

/// Waits until the memory of a member no longer has `marker`.
pub async fn leaves_memory(cluster: &mut Cluster, member: u64, marker: &str) -> anyhow::Result<()> {
    let gone = async || match in_memory(cluster, member, marker).map_err(|error| error.to_string())? {
        found if found.is_empty() => Ok(()),
        found => {
            Err(format!("{} on member {member}, such as {:?}", found.len(), &found[..found.len().min(8)]))
        }
    };
    wait_for("the markers to leave the memory", SOON, gone).await
}

/// Leaves documents wherever requests do: in an index, a profile, a cursor, a stream and a transaction.
async fn use_it(connection: &mut MongoConnection, filter: &str) -> anyhow::Result<()> {
    let session = doc! { "id": bson::Binary::from_uuid(bson::Uuid::new()) };
    for mut command in [
        doc! { "profile": 2 },
        doc! { "createIndexes": "c", "indexes": [{ "key": { "text": 1 }, "name": "text" }] },
        doc! { "aggregate": "c", "pipeline": [{ "$changeStream": {} }, { "$match": { "a": filter } }], "cursor": {} },
        doc! { "insert": "c", "documents": marked(0..2000) },
        doc! { "find": "c", "filter": { "_id": 7 } },
        doc! { "find": "c", "filter": { "text": { "$gte": MARKER } }, "sort": { "pad": 1 }, "batchSize": 2 },
        doc! {
            "insert": "c", "documents": marked(-1..0), "lsid": session, "txnNumber": 1_i64, "startTransaction": true,
            "autocommit": false,
        },
    ] {
        command.insert("$db", "acme_shop");
        connection.run(&command, None).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_tenant_is_in_no_file_and_no_memory_while_its_neighbour_works() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-revoked").start().await?;
    let key = create(&cluster, "acme").await?;
    create(&cluster, "globex").await?;
    let client = cluster.client()?;
    let leader = cluster.leader().await?;
    client.database("plain").collection("c").insert_one(doc! { "text": OF_THE_SET }).await?;
    // It stays open, as one in a driver's pool does.
    let mut connection = MongoConnection::open(cluster.member(leader).address()).await?;
    use_it(&mut connection, MARKER).await?;
    assert_equal(&mut cluster, "acme_shop").await?;
    assert!(!in_memory(&mut cluster, leader, MARKER)?.is_empty());

    cluster.kms().admin().disable(&key)?;
    let neighbour = client.database("globex_shop").collection("c");
    let mut written = 0;
    tokio::select! {
        locked = all_are(&cluster, "acme", TenantState::Revoked) => drop(locked?),
        failed = async {
            loop {
                neighbour.insert_one(doc! {}).await?;
                written += 1;
            }
        } => return failed,
    }
    assert!(count(&cluster, "globex_shop").await?.is_ok_and(|count| count >= written && written > 0));
    for member in cluster.ids() {
        leaves_memory(&mut cluster, member, MARKER).await?;
        assert!(
            is_in_files(&cluster, member, OF_THE_SET).await?
                && !is_in_files(&cluster, member, MARKER).await?
        );
    }
    for command in [
        doc! { "find": "c", "$db": "acme_shop" },
        doc! { "insert": "c", "documents": [{}], "$db": "acme_new" },
    ] {
        let error = connection.run(&command, None).await.unwrap_err();
        assert!(
            refusal_code(&error) == Some(REVOKED) && error.to_string().contains("tenant acme"),
            "{error}"
        );
        assert!(!error.downcast_ref::<Refusal>().unwrap().to_string().contains("errorLabels"), "{error}");
    }

    cluster.kms().admin().enable(&key)?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(2000));
    assert_equal(&mut cluster, "acme_shop").await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

/// Waits until a backup that is newer than `known` is complete, and returns its id.
async fn backup_after(cluster: &Cluster, known: u64) -> anyhow::Result<u64> {
    let backups = cluster.client()?.backups();
    wait_for("a backup", SOON, async || {
        let status = backups.show().await.map_err(|error| error.to_string())?;
        let newest = status.newest.as_ref().filter(|backup| backup.id > known && status.job.is_none());
        newest.map(|backup| backup.id).ok_or_else(|| format!("{status:?}"))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_converts_while_it_is_written_and_a_restore_goes_through_that() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-converts").start().await?;
    let client = cluster.client()?;
    let store = cluster.folder().join("store").display().to_string();
    let shop = client.database("shop").collection("c");
    shop.insert_many(marked(0..500), InsertManyOptions::default()).await?;
    std::fs::create_dir(&store)?;
    run(&cluster, &["backup", "set", "--to", &store]).await?;
    let first = backup_after(&cluster, 0).await?;
    assert!(is_in_files(&cluster, 1, MARKER).await?);
    let options = LoadOptions { database: "shop".into(), writers: 2, ..LoadOptions::default() };
    let load = Load::start(&client, &options, &mut coffer_testkit::seeded());
    load.progress(20, SOON).await?;

    let key = create_for(&cluster, "acme", "shop,shop_*").await?;
    until(&cluster, "acme", |tenant| tenant.converted_ms > 0).await?;
    load.progress(20, SOON).await?;
    let ledger = load.stop().await?;
    assert_eq!(ledger.counts[1..], [0, 0], "no write has failed");
    invariants::settled(&mut cluster, &ledger, "shop", &options.collection, SOON).await?;
    for member in cluster.ids() {
        assert!(
            !is_in_files(&cluster, member, MARKER).await?
                && open_tables(&cluster, member, "shop").await? == 0
        );
    }
    until_cleaned(&cluster, "acme").await?;
    let shown = run(&cluster, &["tenant", "show", "acme"]).await?;
    assert!(shown.contains("the replica set's key alone opens only copies of disks or backups"), "{shown}");
    // The restore reads a chain from before the conversion, which needs the tenant's key now.
    run(&cluster, &["restore", "shop", "--as", "shop_before", "--backup", &first.to_string()]).await?;
    assert_eq!(count(&cluster, "shop_before").await?, Ok(500));
    assert!(read_backups(&cluster, &store).await?.show(MARKER)?);

    shop.insert_many(marked(500..600), InsertManyOptions::default()).await?;
    run(&cluster, &["restore", "shop", "--as", "shop_copy"]).await?;
    assert_eq!(count(&cluster, "shop_copy").await?, Ok(600));
    run(&cluster, &["backup", "now"]).await?;
    backup_after(&cluster, first).await?;
    run(&cluster, &["backup", "verify"]).await?;
    cluster.kms().admin().disable(&key)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    assert_eq!(count(&cluster, "shop").await?, Err(REVOKED));
    assert!(!read_backups(&cluster, &store).await?.show(MARKER)?);
    let printed = cluster
        .member(1)
        .cofferd(&["backup", "cat", &store, "shop.c", "--backup", &first.to_string()])
        .await?;
    assert!(printed.status != 0 && !printed.stdout.contains(MARKER), "{printed:?}");
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_locked_tenant_outlives_all_members_and_the_replica_set() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-outlives").start().await?;
    let key = create(&cluster, "acme").await?;
    let client = cluster.client()?;
    let shop = client.database("acme_shop").collection("c");
    shop.insert_many(marked(0..500), InsertManyOptions::default()).await?;
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    run(&cluster, &["backup", "set", "--to", &store]).await?;
    let first = backup_after(&cluster, 0).await?;
    shop.insert_many(marked(500..600), InsertManyOptions::default()).await?;
    run(&cluster, &["backup", "verify"]).await?;
    run(&cluster, &["restore", "acme_shop", "--as", "acme_copy"]).await?;
    let escape = cluster.coffer(&["restore", "acme_shop", "--as", "elsewhere"]).await?;
    assert!(escape.stderr.contains("would not be under the tenant's key"), "{}", escape.stderr);

    client.database("kept").collection("c").insert_one(doc! { "text": OF_THE_SET }).await?;
    client.backups().ship_log().await?;
    assert!(read_backups(&cluster, &store).await?.show(MARKER)?, "the tenant's key decrypts its log");

    cluster.kms().admin().disable(&key)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    let backups = read_backups(&cluster, &store).await?;
    assert!(backups.show(OF_THE_SET)? && !backups.show(MARKER)?);
    assert_eq!(backups.open_tables(id_of(&cluster, "acme_shop").await?)?, 0);
    // Shredding it purges the log.
    run(&cluster, &["db", "drop", "plain", "--yes"]).await?;
    run(&cluster, &["keys", "rotate-master", "--wait"]).await?;
    for old in 1..=3 {
        replace(&mut cluster, old, old + 3).await?;
    }
    run(&cluster, &["backup", "now"]).await?;
    backup_after(&cluster, first).await?;
    cluster.kms().admin().enable(&key)?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    cluster
        .client()?
        .database("acme_shop")
        .collection("c")
        .insert_many(marked(600..700), InsertManyOptions::default())
        .await?;
    assert_equal(&mut cluster, "acme_shop").await?;
    cluster.kms().admin().disable(&key)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    cluster.client()?.backups().ship_log().await?;

    let members: Vec<_> = cluster
        .members()
        .iter()
        .map(|one| format!("{{ id = {}, address = \"{}\" }}", one.id(), one.address()))
        .collect();
    for member in cluster.members_mut() {
        member
            .configure(|settings| _ = settings.raw("cluster.members", format!("[{}]", members.join(", "))))?;
    }
    cluster.restore(&["--from", &store]).await?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Err(REVOKED));
    assert!(!is_in_files(&cluster, 4, MARKER).await?);
    cluster.kms().admin().enable(&key)?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    assert_eq!(
        (count(&cluster, "acme_shop").await?, count(&cluster, "acme_copy").await?),
        (Ok(700), Ok(600))
    );
    assert_equal(&mut cluster, "acme_shop").await?;
    cluster.finish_expecting(&["tenant_revoked", "CK0080"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_disk_holds_up_a_lock_restarts_without_the_key() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-lingers").members(1).chaos_build().start().await?;
    let key = create(&cluster, "acme").await?;
    let shop = cluster.client()?.database("acme_shop").collection("c");
    shop.insert_many(marked(0..100), InsertManyOptions::default()).await?;
    cluster.member(1).chaos("disk slow-sync 60000ms").await?;
    cluster.kms().admin().disable(&key)?;
    let has_restarted = async || match cluster.member(1).output() {
        log if log.contains("this member restarts") => Ok(()),
        _ => Err(cluster.member(1).log_tail()),
    };
    wait_for("a restart", SOON, has_restarted).await?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    assert!(in_memory(&mut cluster, 1, MARKER)?.is_empty());
    assert_eq!(count(&cluster, "plain").await?, Ok(1));
    cluster.kms().admin().enable(&key)?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(100));
    cluster.finish_expecting(&["tenant_revoked", "CK0097"])
}

/// The neighbour keeps the threads alive, with requests that don't reach as deep into their stacks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mixed_use_leaves_nothing_on_the_stacks_of_threads() -> anyhow::Result<()> {
    // Short, because stacks hold keys and values only if they are, or only their ends.
    const SHORT: &str = "q7ZkWd93";
    let mut cluster = builder("tenant-stacks").members(1).start().await?;
    let key = create(&cluster, "acme").await?;
    let mut connection = MongoConnection::open(cluster.member(1).address()).await?;
    let document = |n: i32| {
        let text = format!("{SHORT} long ").repeat(8) + &n.to_string();
        doc! { "_id": format!("{SHORT}{n}"), "tag": format!("{SHORT}{}", n % 700), "text": text, "n": n, "pad": "x".repeat(300) }
    };
    let index = |field: &str| doc! { "key": { field: 1 }, "name": field };
    let group = doc! { "$group": { "_id": "$tag", "last": { "$max": "$text" } } };
    for mut command in [
        doc! { "insert": "c", "documents": (0..12_000).map(document).collect::<Vec<_>>() },
        doc! { "createIndexes": "c", "indexes": [index("tag"), index("n")] },
        doc! { "find": "c", "sort": { "text": -1 }, "limit": 50 },
        doc! { "distinct": "c", "key": "tag" },
        doc! { "aggregate": "c", "pipeline": [group, { "$sort": { "last": 1 } }, { "$out": "o" }], "cursor": {} },
        doc! { "update": "c", "updates": [{ "q": { "n": { "$lt": 500 } }, "u": { "$set": { "tag": SHORT } }, "multi": true }] },
        doc! { "compact": "c" },
        doc! { "validate": "c" },
        doc! { "dbHash": 1 },
    ] {
        command.insert("$db", "acme_shop");
        connection.run(&command, None).await?;
    }
    drop(connection);
    run(&cluster, &["export", "acme_shop.o"]).await?;
    assert!(!in_memory(&mut cluster, 1, SHORT)?.is_empty());

    let neighbour = cluster.client()?.database("plain").collection("c");
    cluster.kms().admin().disable(&key)?;
    tokio::select! {
        gone = async {
            all_are(&cluster, "acme", TenantState::Revoked).await?;
            leaves_memory(&mut cluster, 1, SHORT).await
        } => gone?,
        failed = async {
            loop {
                futures::future::try_join_all((0..8).map(|_| neighbour.insert_one(doc! {}))).await?;
            }
        } => return failed,
    }
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_database_leaves_the_memory_of_members_that_wipe_it() -> anyhow::Result<()> {
    // Alone, because the buffers of connections to peers keep the last entries.
    let wiping = builder("dropped-memory")
        .members(1)
        .settings(|settings| _ = settings.raw("storage.wipe_memory", true));
    let mut cluster = wiping.start().await?;
    let mut connection = MongoConnection::open(cluster.member(1).address()).await?;
    use_it(&mut connection, "filter of a stream, which outlives the drop").await?;
    // It writes tables, whose blocks enter the cache.
    run(&cluster, &["keys", "rotate-database", "acme_shop", "--wait"]).await?;
    assert!(!in_memory(&mut cluster, 1, MARKER)?.is_empty());
    run(&cluster, &["db", "drop", "acme_shop", "--yes"]).await?;
    leaves_memory(&mut cluster, 1, MARKER).await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_ends_the_stream_of_a_database_that_was_dropped_before() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-dropped").members(1).start().await?;
    let key = create(&cluster, "acme").await?;
    let mut connection = MongoConnection::open(cluster.member(1).address()).await?;
    use_it(&mut connection, MARKER).await?;
    run(&cluster, &["db", "drop", "acme_shop", "--yes"]).await?;
    cluster.kms().admin().disable(&key)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    leaves_memory(&mut cluster, 1, MARKER).await?;
    cluster.finish_expecting(&["tenant_revoked"])
}
