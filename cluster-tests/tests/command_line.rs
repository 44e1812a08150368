//! The `coffer` command line as used by people and scripts: data on standard output, and exit statuses that distinguish
//! rejected, usage and unreachable.

use std::time::Duration;

use coffer_cluster_tests::{ClusterBuilder, wait_for};
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);

const REFUSED: i32 = 1;
const USAGE: i32 = 2;
const UNREACHABLE: i32 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_on_the_command_line() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("command-line").start().await?;
    let cli = cluster.cli();
    let ok = async |arguments: &[&str]| anyhow::Ok(cli.run(arguments).await?.succeeded()?.stdout);

    ok(&["insert", "shop.things", r#"{"_id": 1, "name": "cup", "price": {"$numberDecimal": "4.50"}}"#])
        .await?;
    let many = "{\"_id\": 2, \"name\": \"pot\"}\n{\"_id\": 3, \"name\": \"pan\"}\n";
    cluster.cli().input(many).run(&["insert", "shop.things", "-"]).await?.succeeded()?;
    let found = ok(&["find", "shop.things", r#"{"name": "cup"}"#]).await?;
    let found: serde_json::Value = serde_json::from_str(&found)?;
    assert_eq!(found, json!({ "_id": 1, "name": "cup", "price": { "$numberDecimal": "4.50" } }));
    let sorted = ok(&[
        "find",
        "shop.things",
        "--sort",
        r#"{"name": -1}"#,
        "--limit",
        "2",
        "--projection",
        r#"{"_id": 1}"#,
    ]);
    assert_eq!(sorted.await?, "{\"_id\":2}\n{\"_id\":3}\n");

    let updated = cli.json(&["update", "shop.things", "{}", r#"{"$set": {"sold": true}}"#, "--many"]).await?;
    assert_eq!((&updated["matched"], &updated["modified"]), (&json!(3), &json!(3)));
    let deleted = cli.json(&["delete", "shop.things", r#"{"_id": 3}"#]).await?;
    assert_eq!(deleted["deleted"], json!(1));
    assert_eq!(ok(&["count", "shop.things", r#"{"sold": true}"#]).await?.trim(), "2");

    // A duplicate and a misspelt operator are rejected; both print an error and no data.
    let twice = cli.run(&["insert", "shop.things", r#"{"_id": 1}"#]).await?.ended_with(REFUSED)?;
    assert!(twice.stderr.contains("11000") || twice.stderr.contains("duplicate"), "{}", twice.stderr);
    cli.run(&["find", "shop.things", r#"{"name": {"$near": 1}}"#]).await?.ended_with(REFUSED)?;
    for wrong in [
        &["find", "shop"][..],
        &["insert", "shop.things", "{"],
        &["fetch"],
        &["count", "shop.things", "--nope"],
    ] {
        let output = cli.run(wrong).await?.ended_with(USAGE)?;
        assert!(output.stdout.is_empty() && !output.stderr.is_empty(), "{output:?}");
    }

    // An import can be repeated.
    let file = cluster.folder().join("array.json");
    let array: Vec<_> = (0..500).map(|n| json!({ "code": format!("c{n:03}"), "n": n })).collect();
    std::fs::write(&file, json!({ "all": { "codes": array } }).to_string())?;
    let file = file.to_str().expect("a UTF-8 folder");
    let import = ["import", "shop.codes", file, "--pointer", "/all/codes", "--id-field", "code"];
    assert_eq!(cli.json(&import).await?["inserted"], json!(500));
    let again = cli.json(&import).await?;
    assert_eq!((&again["inserted"], &again["already_there"]), (&json!(0), &json!(500)));
    assert_eq!(ok(&["count", "shop.codes"]).await?.trim(), "500");
    let exported = ok(&["export", "shop.codes"]).await?;
    assert_eq!(exported.lines().count(), 500);
    cluster.cli().input(exported).run(&["import", "shop.copy", "-"]).await?.succeeded()?;
    assert_eq!(ok(&["count", "shop.copy"]).await?.trim(), "500");

    let status = cli.json(&["status"]).await?;
    let states: Vec<_> =
        status["members"].as_array().into_iter().flatten().map(|member| &member["state"]).collect();
    assert_eq!(states, [&json!("serving"); 3]);
    for part in ["CMK arn:", "node master key v1", "raft key v1", "database key v1"] {
        let keys = ok(&["keys"]).await?;
        assert_eq!(keys.matches(part).count() / 3 * 3, keys.matches(part).count(), "{part} in {keys}");
        assert!(keys.contains(part), "{part} is not in {keys}");
    }
    wait_for("the members' hashes to agree", SOON, async || {
        let hash = cli.json(&["hash", "shop"]).await.map_err(|error| format!("{error:#}"))?;
        if hash["verdict"] == json!("agree") { Ok(()) } else { Err(hash.to_string()) }
    })
    .await?;

    let leader = cluster.leader().await?;
    let other = cluster.ids().into_iter().find(|id| *id != leader).expect("three members");
    ok(&["member", "transfer-leader", &other.to_string()]).await?;
    assert_eq!(cluster.wait_serving(SOON).await?, other);
    let members = ok(&["member", "list"]).await?;
    for member in cluster.members() {
        assert!(members.contains(member.address()), "{members}");
    }

    // Destructive commands ask for confirmation, and fail if they can't.
    let unasked = cli.run(&["db", "drop", "shop"]).await?;
    assert_ne!(unasked.status, 0, "a database was dropped without a question");
    assert!(ok(&["db", "list"]).await?.contains("shop"));
    ok(&["collection", "drop", "shop.copy", "--yes"]).await?;
    ok(&["db", "drop", "shop", "--yes"]).await?;
    assert!(!ok(&["db", "list"]).await?.contains("shop"));

    let nobody = cluster.cli().endpoints(vec!["127.0.0.1:1".to_owned()]);
    let output = nobody.run(&["--timeout", "1s", "count", "shop.things"]).await?.ended_with(UNREACHABLE)?;
    assert!(output.stderr.contains("127.0.0.1:1"), "{}", output.stderr);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_pipelines_and_commands_on_the_command_line() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("command-line-queries").start().await?;
    let cli = cluster.cli();
    let ok = async |arguments: &[&str]| anyhow::Ok(cli.run(arguments).await?.succeeded()?.stdout);
    let orders: Vec<_> = (0..300).map(|n| json!({ "_id": n, "customer": n % 3, "total": n })).collect();
    cluster.cli().input(json!(orders).to_string()).run(&["insert", "shop.orders", "-"]).await?.succeeded()?;

    assert!(ok(&["index", "create", "shop.orders", r#"{"customer": 1}"#]).await?.contains("customer_1"));
    assert!(ok(&["index", "list", "shop.orders"]).await?.contains(r#"{"customer":1}"#));
    let explained = ok(&["explain", "shop.orders", r#"{"customer": 1}"#, "--stats"]).await?;
    assert!(explained.contains("IXSCAN"), "{explained}");
    let sums = r#"[{"$group": {"_id": "$customer", "orders": {"$sum": 1}}}, {"$sort": {"_id": 1}}]"#;
    assert_eq!(
        ok(&["aggregate", "shop.orders", sums]).await?.lines().next(),
        Some(r#"{"_id":0,"orders":100}"#)
    );
    assert_eq!(ok(&["distinct", "shop.orders", "customer"]).await?, "0\n1\n2\n");
    let out = r#"[{"$match": {"total": {"$lt": 10}}}, {"$out": "small"}]"#;
    assert_eq!(ok(&["aggregate", "shop.orders", out]).await?, "");
    assert_eq!(ok(&["count", "shop.small"]).await?.trim(), "10");

    let take = ["find-and-modify", "shop.small", "{}", r#"{"$set": {"taken": true}}"#, "--new"];
    assert_eq!(ok(&take).await?.trim(), r#"{"_id":0,"customer":0,"total":0,"taken":true}"#);
    let writes = r#"{"insertOne": {"document": {"_id": 0}}} {"deleteMany": {"filter": {}}}"#;
    let refused = cli.run(&["bulk", "shop.small", writes]).await?.ended_with(REFUSED)?;
    assert!(refused.stderr.contains("11000"), "{}", refused.stderr);
    let done = cli.run(&["bulk", "shop.small", writes, "--unordered", "--output", "json"]).await?;
    assert!(done.stdout.contains("\"deleted\": 10"), "{}", done.stdout);

    let stats = cli.json(&["stats", "shop.orders"]).await?;
    assert_eq!((&stats["count"], &stats["nindexes"]), (&json!(300), &json!(2)));
    assert_eq!(cli.json(&["validate", "shop.orders"]).await?["valid"], json!(true));
    let reply =
        cli.json(&["run-command", "shop", r#"{"count": "orders", "query": {"customer": 2}}"#]).await?;
    assert_eq!(reply["n"], json!(100));
    cli.run(&["run-command", "shop", r#"{"nonsense": 1}"#]).await?.ended_with(REFUSED)?;
    ok(&["index", "drop", "shop.orders", "customer_1"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imports_tell_files_apart_and_have_the_modes_of_mongoimport() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("import-modes").members(1).start().await?;
    let import = async |text: &str, more: &[&str]| {
        let arguments = [&["import", "shop.sales", "-", "--type", "csv", "--headerline"][..], more].concat();
        cluster.cli().input(format!("item,qty\n{text}")).run(&arguments).await
    };
    let stored = async || {
        let find =
            ["find", "shop.sales", "--projection", r#"{"_id": 0}"#, "--sort", r#"{"item": 1, "qty": 1}"#];
        let text = cluster.coffer(&find).await?.succeeded()?.stdout;
        anyhow::Ok(
            text.replace(['"', '{', '}', ':', ','], "")
                .replace("item", "")
                .replace("qty", "")
                .replace('\n', " "),
        )
    };
    import("tea,1\njam,2\n", &["--drop"]).await?.succeeded()?;
    for day in ["tea,1\nrye,5\n", "tea,1\njam,2\n"] {
        import(day, &[]).await?.succeeded()?;
    }
    assert_eq!(stored().await?, "jam2 rye5 tea1 tea1 ");

    import("\"open\n", &["--drop"]).await?.ended_with(USAGE)?;
    let cut_off = tempfile::NamedTempFile::new()?;
    std::fs::write(&cut_off, format!("item,qty\n{}\"open\n", "tea,1\n".repeat(20_000)))?;
    let path = cut_off.path().to_string_lossy();
    cluster
        .coffer(&["import", "shop.sales", &path, "--type=csv", "--headerline", "--drop"])
        .await?
        .ended_with(USAGE)?;
    assert_eq!(stored().await?, "jam2 rye5 tea1 tea1 ");
    import("tea,1\nbroken\njam,2\nrye,3\n", &["--drop"]).await?.ended_with(REFUSED)?;
    let edited = import("tea,1\njam,2\nrye,3\n", &[]).await?.ended_with(REFUSED)?;
    assert!(edited.stderr.contains("--as-new"), "{edited:?}");
    assert_eq!(stored().await?, "jam2 rye3 tea1 ");

    import("tea,7\nfig,4\n", &["--upsertFields", "item"]).await?.succeeded()?;
    import("jam,8\n", &["--mode", "merge", "--upsertFields", "item"]).await?.succeeded()?;
    let deleted =
        import("rye,0\nnut,0\n", &["--mode", "delete", "--upsertFields", "item"]).await?.succeeded()?;
    assert!(deleted.stdout.contains("1 deleted, 1 skipped"), "{deleted:?}");
    assert_eq!(stored().await?, "fig4 jam8 tea7 ");

    // An edit far into the file is found before its batch is written.
    let rows = |left_out| {
        (0..400).filter(|row| *row != left_out).map(|row| format!("x,{row}\n")).collect::<String>()
    };
    import(&rows(-1), &["--drop"]).await?.succeeded()?;
    import(&rows(300), &[]).await?.ended_with(REFUSED)?;
    assert_eq!(cluster.coffer(&["count", "shop.sales"]).await?.stdout, "400\n");
    import(&rows(300), &["--as-new"]).await?.succeeded()?;
    assert_eq!(cluster.coffer(&["count", "shop.sales"]).await?.stdout, "799\n");
    cluster.finish()
}
