//! `coffer` as people and scripts run it.

use crate::support;

use bson::doc;
use coffer_proto::v1::{Member, MemberState, RaftRole};
use serde_json::Value;
use support::run::{failed, json, out, run, run_reading, run_with, text};
use support::{FakeMember, Step, failure};
use tonic::Code;

fn nobody() -> String {
    coffer_testkit::ports::reserve_address().unwrap().to_string()
}

#[test]
fn a_usage_error_ends_with_2_and_says_what_is_wrong() {
    for (arguments, why) in [
        (&["nonsense"][..], "nonsense"),
        (&[], "Usage"),
        (&["find", "iso"], "iso.languages"),
        (&["--timeout", "10", "status"], "500ms"),
        (&["--output", "xml", "status"], "xml"),
        (&["--endpoint", "nowhere", "status"], "host:port"),
        (&["find", "d.c", "{oops"], "the filter: invalid JSON"),
        (&["find", "d.c", "7"], "must be a document in braces, not a number"),
        (&["find", "d.c", "@/nonexistent"], "cannot read"),
        (&["find", "d.c", "--sort", "[]"], "the sort must be a document in braces, not an array"),
        (&["update", "d.c", "{}", "{\"a\": 1}", "--many"], "--many requires update operators"),
        (&["insert", "d.c", "[]"], "contains no document"),
        (&["aggregate", "d.c", "{}"], "must be an array of documents, not an object"),
        (&["explain", "d.c", "{oops"], "the filter: invalid JSON"),
        (&["find-and-modify", "d.c", "{}"], "<UPDATE"),
        (&["find-and-modify", "d.c", "{}", "{}", "--remove"], "--remove"),
        (&["bulk", "d.c", "{\"insertOne\": {}}"], "'document'"),
        (&["index", "create", "d.c", "{\"a\": 1}", "--expire-after", "soon"], "--expire-after"),
        (&["import", "d.c", "/nonexistent"], "cannot read"),
        (&["import", "d.c", "-", "--pointer", "x"], "start with a slash"),
        (&["import", "d.c", "-", "--batch", "0"], "--batch"),
        (&["db", "drop", "d"], "--yes"),
        (&["collection", "drop", "d.c"], "--yes"),
        (&["member", "remove", "3"], "--yes"),
        (&["member", "set-address", "host:1"], "2=10.0.0.2:27101"),
        (&["member", "set-address", "1=a:1", "1=b:1"], "member 1 is given twice"),
        (&["delete", "d.c", "{}", "--many"], "every document of d.c"),
        (&["dev-kms", "--dir", "/tmp", "disable", "alias/x"], "is not the ARN of a KMS key"),
        (&["dev-kms", "--dir", "/tmp", "outage", "EU"], "is not a Region"),
    ] {
        let output = run_with("127.0.0.1:1", arguments, "");
        failed(&output, 2, why);
    }
}

#[tokio::test]
async fn an_unreachable_set_ends_with_3() {
    let gone = nobody();
    let output = tokio::task::spawn_blocking(move || {
        let count = run_with(&gone, &["--timeout", "300ms", "count", "d.c"], "");
        failed(&count, 3, &gone);
        failed(&count, 3, "check that cofferd is running on these endpoints");
        assert!(!text(&count.stderr).contains("--timeout"), "{}", text(&count.stderr));
        failed(&run_with(&gone, &["member", "list"], ""), 3, &gone);
        run_with(&gone, &["status"], "")
    })
    .await
    .unwrap();
    // `status` prints data even if members fail: one row for each contacted member.
    assert_eq!(output.status.code(), Some(3));
    assert!(text(&output.stdout).contains("unreachable"));
    let said = text(&output.stderr);
    assert!(
        said.contains("no member is serving") && said.contains("check that cofferd is running"),
        "{said}"
    );
}

#[tokio::test]
async fn a_member_that_runs_but_does_not_serve_is_not_said_to_be_down() {
    let member = FakeMember::start(1).await;
    member.set_status(|status| {
        status.state = MemberState::Recovering.into();
        status.role = RaftRole::Unspecified.into();
        status.leader_id = 0;
        status.members = Vec::new();
        status.state_reason = "it waits for member 2".into();
    });
    for arguments in [&["status"][..], &["hash", "d"], &["member", "list"]] {
        let output = run(&member, arguments).await;
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{said}");
        assert!(said.contains("member 1 is recovering: it waits for member 2"), "{said}");
        assert!(!said.contains("check that"), "{said}");
    }
    let output = run(&member, &["--timeout", "500ms", "count", "d.c"]).await;
    failed(&output, 3, "is recovering: it waits for member 2");
    assert!(text(&output.stderr).contains("--timeout"), "{}", text(&output.stderr));
}

#[tokio::test]
async fn a_sealed_set_ends_with_3_and_says_so() {
    let member = FakeMember::start(1).await;
    member.set_status(|status| {
        status.state = MemberState::Sealed.into();
        status.role = RaftRole::Unspecified.into();
        status.leader_id = 0;
        status.state_reason = "the CMK is disabled".into();
    });
    let output = run(&member, &["--timeout", "500ms", "count", "d.c"]).await;
    failed(&output, 3, "the CMK is disabled");
    let output = run(&member, &["status"]).await;
    assert_eq!(output.status.code(), Some(3));
    assert!(text(&output.stdout).contains("member 1: sealed: the CMK is disabled"));
    let output = run(&member, &["--output", "json", "keys"]).await;
    assert_eq!(output.status.code(), Some(3));
}

#[tokio::test]
async fn documents_go_in_and_come_out() {
    let member = FakeMember::start(1).await;
    let output = run(&member, &["insert", "d.c", r#"{"_id": 1, "z": {"$numberLong": "5"}, "a": 1.5}"#]).await;
    assert_eq!(out(&output), "1\n");
    let lines = "{\"_id\": 2}\n{\"_id\": 3, \"d\": {\"$date\": \"2024-01-01T00:00:00Z\"}}";
    let output = run_reading(&member, &["--output", "json", "insert", "d.c", "-"], lines).await;
    let result = json(&output);
    assert_eq!((&result["inserted"], &result["ids"]), (&Value::from(2), &serde_json::json!([2, 3])));

    let output = run(&member, &["find", "d.c"]).await;
    assert_eq!(
        out(&output),
        "{\"_id\":1,\"z\":5,\"a\":1.5}\n{\"_id\":2}\n{\"_id\":3,\"d\":{\"$date\":\"2024-01-01T00:00:00Z\"}}\n"
    );
    let output = run(&member, &["find", "d.c", "{\"_id\": 1}", "--canonical"]).await;
    assert_eq!(
        out(&output),
        "{\"_id\":{\"$numberInt\":\"1\"},\"z\":{\"$numberLong\":\"5\"},\"a\":{\"$numberDouble\":\"1.5\"}}\n"
    );
    let output = run(&member, &["find", "d.c", "--output", "json"]).await;
    assert_eq!(json(&output).as_array().unwrap().len(), 3);
    let output = run(&member, &["find", "d.c", "{\"_id\": 9}"]).await;
    assert_eq!(out(&output), "");
    let output = run(&member, &["find", "d.c", "{\"_id\": 9}", "--output", "json"]).await;
    assert_eq!(out(&output), "[]\n");

    assert_eq!(out(&run(&member, &["count", "d.c"]).await), "3\n");
    let output = run(&member, &["update", "d.c", "{}", "{\"$set\": {\"a\": 1}}", "--many"]).await;
    assert_eq!(out(&output), "2 matched, 1 modified\n");
    let output = run(&member, &["delete", "d.c", "{}", "--many", "--yes"]).await;
    assert_eq!(out(&output), "3 deleted\n");
}

#[tokio::test]
async fn a_refusal_ends_with_1_and_the_reason() {
    let member = FakeMember::start(1).await;
    out(&run(&member, &["insert", "d.c", "{\"_id\": 1}"]).await);
    let output = run(&member, &["insert", "d.c", "{\"_id\": 0}", "{\"_id\": 1}", "{\"_id\": 2}"]).await;
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), "0\n".into()));
    assert!(text(&output.stderr).contains("document 1: the _id is taken (DuplicateKey, code 11000)"));
    assert_eq!(member.stored().len(), 2, "what follows a refusal is not tried");
    failed(&run(&member, &["collection", "create", "d.c"]).await, 1, "NamespaceExists");
    failed(&run(&member, &["member", "promote", "3"]).await, 1, "MEMBERSHIP");
}

#[tokio::test]
async fn members_of_two_foundings_end_the_status_with_3() {
    let rival = FakeMember::start(1).await;
    rival.set_founded(2_000);
    let real = FakeMember::start(2).await;
    real.set_founded(1_000);
    let endpoints = format!("{},{}", rival.address, real.address);
    let output = run(&real, &["--endpoint", &endpoints, "status"]).await;
    let said = text(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert!(said.contains("the real replica set, founded 1970-01-01T00:00:01Z: member 2 at"), "{said}");
    assert!(said.contains("another replica set, founded 1970-01-01T00:00:02Z: member 1 at"), "{said}");
    rival.set_founded(1_000);
    out(&run(&real, &["--endpoint", &endpoints, "status"]).await);
}

#[tokio::test]
async fn an_address_is_set_although_the_leader_is_known_by_a_stale_one() {
    let stale = nobody();
    let leader = FakeMember::start(1).await;
    let follower = FakeMember::start(2).await;
    follower.follow(&leader, 1);
    for member in [&leader, &follower] {
        member.set_status(|status| {
            status.leader_address.clone_from(&stale);
            status.members = vec![Member { id: 1, address: stale.clone(), voter: true }];
        });
    }
    let endpoints = format!("{},{}", follower.address, leader.address);
    let change = format!("1={}", leader.address);
    let arguments = ["--endpoint", &endpoints, "--output", "json", "member", "set-address", &change];
    assert_eq!(json(&run(&leader, &arguments).await)["members"][0]["address"], leader.address.as_str());
}

#[tokio::test]
async fn finishing_an_upgrade_names_the_release_in_force() {
    let member = FakeMember::start(1).await;
    assert!(out(&run(&member, &["member", "finish-upgrade"]).await).contains("release 9.9.9 is in force"));
    assert_eq!(
        json(&run(&member, &["--output", "json", "member", "finish-upgrade"]).await)["was_held"],
        true
    );
}

#[tokio::test]
async fn a_replacement_removes_nothing_unless_the_new_member_answers() {
    let leader = FakeMember::start(1).await;
    leader.set_status(|status| {
        let voter = |id, address| Member { id, address, voter: true };
        status.members = vec![voter(1, leader.address.clone()), voter(2, nobody())];
    });
    let stranger = FakeMember::start(9).await;
    for (address, status, why) in [
        (nobody(), 3, "member 4 does not answer"),
        (stranger.address.clone(), 1, "is member 9, not member 4"),
    ] {
        let output = run(&leader, &["member", "replace", "2", "4", &address, "--yes"]).await;
        failed(&output, status, why);
        assert!(!text(&output.stderr).contains("removing"));
    }
}

#[tokio::test]
async fn an_import_can_be_repeated() {
    let member = FakeMember::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("x.json");
    std::fs::write(&file, r#"{"about": 1, "list": [{"k": "a"}, {"k": "b"}, {"k": "c"}]}"#).unwrap();
    let file = file.to_str().unwrap();
    let import = ["--output", "json", "import", "d.c", file, "--pointer", "/list", "--batch", "1"];

    // It is interrupted during its second write.
    let refused = failure(Code::InvalidArgument, "REFUSED", &[("code", "2"), ("code_name", "BadValue")]);
    member.on_insert([Step::Serve, Step::Fail(refused)]);
    let output = run(&member, &import).await;
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("repeat the same command"), "{}", text(&output.stderr));
    assert_eq!(member.stored().len(), 1);

    let result = json(&run(&member, &import).await);
    assert_eq!((&result["inserted"], &result["already_there"]), (&2.into(), &1.into()));
    let result = json(&run(&member, &import).await);
    assert_eq!((&result["inserted"], &result["already_there"]), (&0.into(), &3.into()));
    let keys: Vec<_> =
        member.stored().iter().map(|document| document.get_str("k").unwrap().to_owned()).collect();
    assert_eq!(keys, ["a", "b", "c"], "derived ids keep the order of the file");
}

#[tokio::test]
async fn an_import_takes_ids_from_a_field_and_reports_conflicts() {
    let member = FakeMember::start(1).await;
    let lines = "{\"k\": \"a\", \"n\": 1}\n{\"k\": \"a\", \"n\": 2}\n{\"n\": 3}\n{\"k\": \"b\"}\n";
    let output = run_reading(&member, &["import", "d.c", "-", "--id-field", "k"], lines).await;
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).starts_with("4 documents: 2 inserted, 0 already there, 2 refused"));
    let said = text(&output.stderr);
    assert!(said.contains("document 2: the collection holds a different document with this _id"), "{said}");
    assert!(said.contains("document 3: the field `k` for the _id is missing"), "{said}");
    let stored = [doc! { "_id": "a", "k": "a", "n": 1 }, doc! { "_id": "b", "k": "b" }];
    assert_eq!(member.stored(), stored);
}

#[tokio::test]
async fn an_import_of_a_broken_file_says_what_is_done_and_goes_on_when_it_is_mended() {
    let member = FakeMember::start(1).await;
    let import = ["import", "d.c", "-", "--id-field", "k"];
    let whole = "{\"k\": \"a\"}\n{\"n\": 1}\n{\"k\": \"b\"}\n{\"k\": \"c\"}\n";
    let broken = &whole[..whole.len() - 4];
    let output = run_reading(&member, &import, broken).await;
    let said = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(text(&output.stdout).starts_with("3 documents: 2 inserted, 0 already there, 1 refused"));
    assert!(said.contains("cannot read document 4 of -: "), "{said}");
    assert!(said.contains("before it: 2 inserted, 0 already there, 1 refused"), "{said}");
    assert!(said.contains("repeat the same command: nothing is inserted twice"), "{said}");
    assert!(said.contains("document 2: the field `k` for the _id is missing"), "{said}");
    assert_eq!(member.stored().len(), 2, "what stood before the mistake is imported");

    let output = run_reading(&member, &import, whole).await;
    assert!(text(&output.stdout).starts_with("4 documents: 1 inserted, 2 already there, 1 refused"));
    assert_eq!(member.stored().len(), 3);

    // Nothing was written: the file doesn't contain documents.
    let output = run_reading(&member, &import, "{oops").await;
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("nothing was imported"), "{}", text(&output.stderr));
}

#[tokio::test]
async fn an_export_holds_every_type_and_appears_when_it_is_complete() {
    let member = FakeMember::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("x.jsonl");
    out(&run(&member, &["insert", "d.c", "[{\"_id\": 1, \"l\": {\"$numberLong\": \"1\"}}, {\"_id\": 2}]"])
        .await);
    let output = run(&member, &["export", "d.c", file.to_str().unwrap()]).await;
    assert!(out(&output).starts_with("wrote 2 documents to"));
    let written = std::fs::read_to_string(&file).unwrap();
    assert_eq!(out(&run(&member, &["export", "d.c"]).await), written);
    let other = FakeMember::start(1).await;
    out(&run_reading(&other, &["import", "d.c", "-"], &written).await);
    assert_eq!(other.stored(), member.stored());

    let batch = coffer_proto::v1::FindResponse {
        documents: vec![doc! { "_id": 1 }.to_vec().unwrap().into()],
        applied_index: 7,
    };
    member.stream(vec![Ok(batch), Err(tonic::Status::unavailable("killed"))], false);
    let broken = folder.path().join("y.jsonl");
    failed(&run(&member, &["export", "d.c", broken.to_str().unwrap()]).await, 3, "the cursor failed");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "nothing is left of it");
}

#[tokio::test]
async fn operators_see_tables_and_programs_json() {
    let member = FakeMember::start(1).await;
    let table = out(&run(&member, &["status"]).await);
    assert!(table.contains("led by member 1 in term 1") && table.contains(&member.address), "{table}");
    let status = json(&run(&member, &["status", "--output", "json"]).await);
    assert_eq!(
        (&status["members"][0]["state"], &status["members"][0]["role"]),
        (&"serving".into(), &"leader".into())
    );
    let databases = json(&run(&member, &["db", "list", "--output", "json"]).await);
    assert_eq!(databases["databases"][0]["documents"], 7910);
    let table = out(&run(&member, &["db", "list"]).await);
    assert!(table.contains("7,910") && table.contains("2.0 KiB"), "{table}");
    assert_eq!(out(&run(&member, &["collection", "list", "d"]).await), "no collections\n");
    let output = run(&member, &["collection", "drop", "d.c", "--yes"]).await;
    assert_eq!(out(&output), "dropped collection d.c with 5 documents\n");
    assert_eq!(out(&run(&member, &["db", "drop", "d", "--yes"]).await), "dropped database d\n");
    assert_eq!(out(&run(&member, &["member", "transfer-leader", "2"]).await), "member 2 is the leader\n");
    assert!(out(&run(&member, &["keys"]).await).contains("encryption is OFF"));
    assert!(out(&run(&member, &["hash", "d"]).await).contains("only one member is serving"));
}

#[tokio::test]
async fn members_that_differ_end_with_1() {
    let one = FakeMember::start(1).await;
    let two = FakeMember::start(2).await;
    two.follow(&one, 1);
    out(&run(&one, &["insert", "d.c", "{}"]).await);
    let both = format!("{},{}", one.address, two.address);
    let output = tokio::task::spawn_blocking(move || run_with(&both, &["hash", "d", "--output", "json"], ""))
        .await
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(result["verdict"], "differ");
    assert!(text(&output.stderr).contains("members DIFFER in: c"));
}

#[test]
fn a_dev_kms_lives() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("kms");
    let kms = |arguments: &[&str]| {
        let mut all = vec!["dev-kms", "--dir", dir.to_str().unwrap()];
        all.extend(arguments);
        run_with("127.0.0.1:1", &all, "")
    };
    failed(&kms(&["list"]), 1, "there is no local KMS");
    let arns = out(&kms(&["create", "--region", "eu-central-1,eu-west-1"]));
    let [home, replica] = arns.lines().collect::<Vec<_>>()[..] else { panic!("{arns}") };
    assert!(home.starts_with("arn:aws:kms:eu-central-1:") && replica.starts_with("arn:aws:kms:eu-west-1:"));
    // The other spelling.
    let repeated = out(&kms(&["create", "--region", "eu-central-1", "--region", "us-east-1"]));
    let [primary, other] = repeated.lines().collect::<Vec<_>>()[..] else { panic!("{repeated}") };
    assert_eq!(other, primary.replace("eu-central-1", "us-east-1"));
    assert!(out(&kms(&["create", "--help"])).contains("Repeat the option or separate Regions by"));
    let keys = out(&kms(&["list"]));
    failed(&kms(&["create", "--region", "eu-west-1,eu-west-1"]), 2, "eu-west-1 is listed twice");
    assert_eq!(out(&kms(&["list"])), keys, "nothing is left of what was refused");
    let third = out(&kms(&["replicate", home, "--region", "us-east-1"]));
    assert_eq!(third.trim(), home.replace("eu-central-1", "us-east-1"));
    let single = out(&kms(&["create", "--single-region"]));
    failed(&kms(&["replicate", single.trim(), "--region", "us-east-1"]), 1, "single-Region");

    let state = |arn: &str| {
        let list = json(&kms(&["list", "--output", "json"]));
        let keys = list["keys"].as_array().unwrap().clone();
        keys.into_iter().find(|key| key["arn"] == arn).unwrap()["state"].as_str().unwrap().to_owned()
    };
    out(&kms(&["disable", home]));
    assert_eq!((state(home).as_str(), state(replica).as_str()), ("Disabled", "Enabled"));
    out(&kms(&["enable", home]));
    assert_eq!(state(home), "Enabled");
    out(&kms(&["schedule-deletion", home, "--days", "7"]));
    assert_eq!(state(home), "PendingDeletion");
    failed(&kms(&["enable", home]), 1, "cancel its deletion first");
    failed(&kms(&["schedule-deletion", replica, "--days", "6"]), 1, "7 to 30 days");
    out(&kms(&["cancel-deletion", home]));
    assert_eq!(state(home), "Disabled");
    out(&kms(&["rotate", home]));
    out(&kms(&["outage", "eu-west-1"]));
    assert!(out(&kms(&["list"])).contains("eu-west-1 (out)"));
    out(&kms(&["restore", "eu-west-1"]));
    assert!(out(&kms(&["list"])).contains("eu-west-1 (answers)"));
    out(&kms(&["fail", "eu-west-1", "slow", "--millis", "250"]));
    assert!(out(&kms(&["list"])).contains("eu-west-1 (answers after 250 ms)"));
    out(&kms(&["fail", "eu-west-1", "black-hole"]));
    assert!(out(&kms(&["list"])).contains("eu-west-1 (never answers)"));
    out(&kms(&["restore", "eu-west-1"]));
    assert!(out(&kms(&["list"])).contains("eu-west-1 (answers)"));
    failed(&kms(&["fail", "eu-west-1", "odd"]), 2, "possible values");
    failed(&kms(&["disable", &home.replace("eu-central-1", "ap-south-1")]), 1, "does not exist");
}

#[test]
fn completions_and_help_are_printed() {
    for shell in ["bash", "zsh", "fish"] {
        assert!(
            out(&run_with("127.0.0.1:1", &["completions", shell], "")).contains("transfer-leader"),
            "{shell}"
        );
    }
    let help = out(&run_with("127.0.0.1:1", &["--help"], ""));
    assert!(help.starts_with("Query and manage a Coffer replica set"), "{help}");
    assert!(!help.contains("driver"), "{help}");
    assert!(help.contains("Exit status: 0 done, 1 refused, 2 usage, 3 unreachable or sealed"), "{help}");
}

#[tokio::test]
async fn commands_of_mongodb_are_run_and_their_answers_printed() {
    let member = FakeMember::start(1).await;
    let prints = async |arguments: &[&str], reply: bson::Document, expected: &str| {
        member.answer_commands([], reply);
        assert_eq!(out(&run(&member, arguments).await).trim_end(), expected, "{arguments:?}");
        member.commands().pop().unwrap().0
    };
    let sent = prints(&["distinct", "d.c", "a"], doc! { "values": [1, "x"] }, "1\n\"x\"").await;
    assert_eq!(sent, doc! { "distinct": "c", "key": "a", "query": {} });
    let taken =
        &["find-and-modify", "d.c", "{}", r#"[{"$set": {"a": 1}}]"#, "--new", "--sort", r#"{"b": 1}"#];
    let sent = prints(taken, doc! { "value": { "_id": 7 } }, r#"{"_id":7}"#).await;
    let expected = doc! {
        "findAndModify": "c", "query": {}, "update": [{ "$set": { "a": 1 } }], "new": true, "sort": { "b": 1 },
    };
    assert_eq!(sent, expected);
    let create = &["index", "create", "d.c", r#"{"a": 1}"#, "--unique", "--expire-after", "30m"];
    let sent = prints(create, doc! { "ok": 1.0 }, "created index a_1 on d.c").await;
    let index = doc! { "key": { "a": 1 }, "name": "a_1", "unique": true, "expireAfterSeconds": 1800 };
    assert_eq!(sent, doc! { "createIndexes": "c", "indexes": [index] });
    let explained = prints(&["explain", "d.c", r#"{"a": 1}"#], doc! { "x": 1 }, "{\n  \"x\": 1\n}").await;
    assert_eq!(explained.get_document("explain").unwrap(), &doc! { "find": "c", "filter": { "a": 1 } });
    let sent = prints(&["stats", "d"], doc! { "x": 1 }, "{\n  \"x\": 1\n}").await;
    assert_eq!(sent, doc! { "dbStats": 1 });

    member.answer_commands([], doc! { "valid": false });
    let output = run(&member, &["validate", "d.c"]).await;
    assert!(output.status.code() == Some(1) && text(&output.stderr).contains("d.c is corrupted"));
    let results =
        vec![doc! { "ok": 0.0, "idx": 1, "code": 11000, "codeName": "DuplicateKey", "errmsg": "taken" }];
    let reply = doc! {
        "cursor": { "firstBatch": results }, "nInserted": 1, "nMatched": 0, "nModified": 0, "nDeleted": 0,
    };
    member.answer_commands([], reply);
    let writes = r#"{"insertOne": {"document": {}}} {"insertOne": {"document": {"_id": 1}}}"#;
    let output = run(&member, &["bulk", "d.c", writes]).await;
    assert!(
        output.status.code() == Some(1) && text(&output.stdout).starts_with("1 inserted, "),
        "{output:?}"
    );
    assert!(text(&output.stderr).contains("write 1: taken (DuplicateKey, code 11000)"), "{output:?}");
}
