//! `writeConcern`: the requested number of members have the write, or the reply contains an error.

use bson::{Document, doc};

use super::{Commands, ReplicaSet};

/// The reply to an insert with this write concern; the insert must take effect in any case.
async fn insert(commands: &Commands, id: i32, further: Document) -> Document {
    let mut command = doc! { "insert": "rows", "documents": [{ "_id": id }] };
    command.extend(further);
    let reply = commands.ok(command).await;
    assert_eq!(reply.get_i32("n").unwrap(), 1, "{reply}");
    let found = commands.ok(doc! { "count": "rows", "query": { "_id": id } }).await;
    assert_eq!(found, doc! { "n": 1 }, "the write stays done");
    reply
}

fn code(reply: &Document) -> Option<i32> {
    reply.get_document("writeConcernError").ok().map(|error| error.get_i32("code").unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_number_of_members_is_waited_for_or_said_to_be_missing() {
    let mut set = ReplicaSet::start().await;
    let leader = set.leader().await.id;
    let commands = Commands::of(set.leader().await);
    let asked = |concern: Document| doc! { "writeConcern": concern };
    assert_eq!(code(&insert(&commands, 1, asked(doc! { "w": 3 })).await), None);
    // Immediately, although the timeout is short.
    let reply = insert(&commands, 2, asked(doc! { "w": 4 })).await;
    assert_eq!(code(&reply), Some(100), "{reply}");
    assert_eq!(code(&insert(&commands, 3, asked(doc! { "w": 50 })).await), Some(100));

    let away = set.members.iter().map(|member| member.id).find(|id| *id != leader).unwrap();
    set.kill(away);
    for (id, w) in [(4, doc! { "w": "majority" }), (5, doc! { "w": 2 }), (6, doc! { "w": 0 })] {
        assert_eq!(code(&insert(&commands, id, asked(w)).await), None);
    }
    let reply = insert(&commands, 7, asked(doc! { "w": 3, "wtimeout": 50 })).await;
    let error = reply.get_document("writeConcernError").unwrap();
    assert_eq!(
        (error.get_i32("code").unwrap(), error.get_str("codeName").unwrap()),
        (64, "WriteConcernTimeout")
    );
    assert!(error.get_document("errInfo").unwrap().get_bool("wtimeout").unwrap());
    // Without its own timeout, it has that of the call.
    let mut limited = asked(doc! { "w": 3 });
    limited.insert("maxTimeMS", 1500);
    assert_eq!(code(&insert(&commands, 8, limited).await), Some(50));
    // Each kind of write is held to it, also one that finds nothing to do.
    let concern = doc! { "w": 3, "wtimeout": 20 };
    for mut command in [
        doc! { "update": "rows", "updates": [{ "q": { "_id": 1 }, "u": { "$set": { "a": 1 } } }] },
        doc! { "delete": "rows", "deletes": [{ "q": { "_id": 999 }, "limit": 1 }] },
        doc! { "findAndModify": "rows", "query": { "_id": 1 }, "update": { "$set": { "a": 2 } } },
        doc! { "bulkWrite": 1, "ops": [{ "insert": 0, "document": {} }], "nsInfo": [{ "ns": "shop.rows" }] },
        doc! { "create": "more" },
        doc! { "createIndexes": "more", "indexes": [{ "key": { "a": 1 }, "name": "a_1" }] },
        doc! { "aggregate": "rows", "pipeline": [{ "$out": "copy" }], "cursor": {} },
        doc! { "drop": "copy" },
    ] {
        command.insert("writeConcern", concern.clone());
        assert_eq!(code(&commands.ok(command.clone()).await), Some(64), "{command}");
    }
    // Reads don't wait.
    for mut command in [doc! { "find": "rows" }, doc! { "aggregate": "rows", "pipeline": [], "cursor": {} }] {
        command.insert("writeConcern", concern.clone());
        assert_eq!(code(&commands.ok(command).await), None);
    }

    // The call ends when the member is back and has the write.
    let waiting = tokio::spawn({
        let commands = commands.clone();
        let concern = asked(doc! { "w": 3 });
        async move { insert(&commands, 9, concern).await }
    });
    set.start_member(away).await;
    assert_eq!(code(&waiting.await.unwrap()), None);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_to_all_members_can_be_read_from_each_at_once() {
    let set = ReplicaSet::start().await;
    let commands = Commands::of(set.leader().await);
    let followers: Vec<_> = set.members.iter().map(Commands::of).collect();
    for id in 0..20 {
        commands
            .ok(doc! { "insert": "rows", "documents": [{ "_id": id }], "writeConcern": { "w": 3 } })
            .await;
        let count = doc! { "count": "rows", "readConcern": { "level": "local" } };
        for found in futures::future::join_all(followers.iter().map(|one| one.ok(count.clone()))).await {
            assert_eq!(found, doc! { "n": id + 1 });
        }
    }
    set.stop().await;
}
