//! Every call and command × every role × every certificate × every login, against the tables of `docs/access.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bson::{Document, doc};
use coffer_access::{CALLS, ROLES};
use coffer_proto::v1::RunCommandRequest;
use coffer_tls::{Authority, Holder, MemberTls};
use futures::future::join_all;
use openraft::ChangeMembers;

use super::visitor::Visitor;
use super::{PASSWORD, Secured, granted, member_tls};
use crate::tests::commands::{as_of_driver, samples};

type Calls = BTreeSet<String>;

/// With the password that is given.
const LOGINS: [(&str, Option<&str>); 4] =
    [("none", None), (X509, None), ("wrong password", Some("wrong")), ("right password", Some(PASSWORD))];
const PEER: &str = "a member's, as a peer with its key";
const X509: &str = "MONGODB-X509";

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The paths of all gRPC calls.
fn paths() -> Vec<String> {
    let standard = [
        "health.v1.Health/Check",
        "health.v1.Health/Watch",
        "reflection.v1.ServerReflection/ServerReflectionInfo",
    ];
    let mut paths = standard.map(|call| format!("/grpc.{call}")).to_vec();
    for package in ["coffer.v1", "coffer.internal.v1"] {
        for file in repository().join("proto/proto").join(package.replace('.', "/")).read_dir().unwrap() {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            let mut service = "";
            for line in text.lines() {
                match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
                    ["service", name, ..] => service = name,
                    ["rpc", name, ..] => paths.push(format!("/{package}.{service}/{name}")),
                    _ => {}
                }
            }
        }
    }
    paths
}

fn call_name(path: &str) -> &str {
    path.rsplit('.').next().unwrap()
}

fn command_name(command: &Document) -> String {
    command.keys().next().unwrap().clone()
}

/// One of each name.
fn commands() -> Vec<Document> {
    let mut all = samples();
    all.dedup_by_key(|command| command_name(command));
    all
}

async fn over_wire(visitor: Visitor, login: Option<(&str, &str)>, x509: bool) -> Calls {
    let mut passed = Calls::new();
    let Ok(mut wire) = visitor.wire().await else { return passed };
    if let Some((name, password)) = login {
        wire.scram(name, password).await;
    } else if x509 {
        wire.x509().await;
    }
    for command in commands().into_iter().map(as_of_driver) {
        if !matches!(wire.code(command.clone()).await, 13 | 18) {
            passed.insert(command_name(&command));
        }
    }
    passed
}

async fn over_grpc(visitor: Visitor, login: Option<(&str, &str)>) -> Calls {
    let grpc = visitor.grpc(login);
    let mut passed = Calls::new();
    // Every connection may ask for the status, so TLS has refused this one. Each further call would repeat that.
    if !grpc.passes("/coffer.v1.Admin/Status", ()).await {
        return passed;
    }
    for path in paths() {
        // These calls have their database or tenant in field 1. The others can't decode a float there, so they do no harm.
        let passes =
            match ["Documents/", "ChangeStreams/", "/ExportTenant"].iter().any(|part| path.contains(part)) {
                true => grpc.passes(&path, "shop".to_owned()).await,
                false => grpc.passes(&path, 1.0_f32).await,
            };
        passed.extend(passes.then(|| call_name(&path).to_owned()));
    }
    for command in commands() {
        let bytes = command.to_vec().unwrap().into();
        let request =
            RunCommandRequest { database: "shop".to_owned(), command: bytes, ..RunCommandRequest::default() };
        passed.extend(
            grpc.passes("/coffer.v1.Documents/RunCommand", request).await.then(|| command_name(&command)),
        );
    }
    passed
}

/// Names the groups that `passed` contains whole, and whatever else it contains.
fn describe(passed: &Calls, groups: &[(&str, Calls)]) -> String {
    let mut rest = passed.clone();
    let mut words = Vec::new();
    for (name, group) in groups.iter().filter(|(_, group)| !group.is_empty() && group.is_subset(passed)) {
        rest = &rest - group;
        words.push((*name).to_owned());
    }
    words.extend(rest.iter().map(|call| format!("`{call}`")));
    if words.is_empty() { "nothing".to_owned() } else { words.join(", ") }
}

/// Creates the two users of a role. Returns the certificates that are tried with it.
async fn enroll(secured: &Secured, other_ca: &Authority, role: &str) -> [(&'static str, Option<PathBuf>); 6] {
    secured.user(role, &[role]).await;
    let create = doc! { "createUser": format!("CN={role}"), "roles": granted(&[role]), "$db": "$external" };
    secured.operator().await.ok(create).await;
    let holder = Holder::Client(role.to_owned());
    let expired = secured.certs.path().join(format!("{role}.expired"));
    let issued = secured.authority.issue(&holder, Some(SystemTime::now() - Duration::from_secs(60))).unwrap();
    std::fs::rename(issued, &expired).unwrap();
    [
        ("none", None),
        ("of another CA", Some(other_ca.issue(&holder, None).unwrap())),
        ("expired", Some(expired)),
        (PEER, None),
        ("a member's, as a client", Some(secured.certs.path().join("member-1.pem"))),
        ("a user's", Some(secured.authority.issue(&holder, None).unwrap())),
    ]
}

#[test]
fn every_call_has_one_right() {
    let paths = paths();
    let mut existing: Vec<&str> = paths.iter().map(|path| call_name(path)).collect();
    let mut listed: Vec<&str> = CALLS.iter().flat_map(|(_, calls)| calls.iter().copied()).collect();
    existing.sort_unstable();
    listed.sort_unstable();
    assert_eq!(existing, listed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_passes_is_what_the_manual_says() {
    let mut secured = Secured::start(1).await;
    let elsewhere = tempfile::tempdir().unwrap();
    let [with_key, without_key] = secured.join(2).await;
    let other_ca = Authority::create(elsewhere.path(), &secured.set.cluster.to_string()).unwrap();
    let visitor = |certificate| secured.visitor(&secured.set.members[0], certificate);
    let peer = || visitor(None).peer(with_key.clone());
    let public = over_grpc(visitor(None), None).await;
    let of_members = &over_grpc(visitor(None).peer(without_key), None).await - &public;
    let of_unsealed = &(&over_grpc(peer(), None).await - &public) - &of_members;
    let of_roles = join_all(ROLES.iter().map(async |role| {
        let certificates = enroll(&secured, &other_ca, role.name).await;
        let own = &over_grpc(visitor(None), Some((role.name, PASSWORD))).await - &public;
        let groups = [
            ("public", public.clone()),
            ("by role", own.clone()),
            ("members", of_members.clone()),
            ("unsealed members", of_unsealed.clone()),
        ];
        let commands = groups.clone().map(|(name, group)| {
            (name, &group & &coffer_commands::commands().map(|spec| spec.name.to_owned()).collect())
        });
        let mut table =
            "| Certificate | Login | MongoDB protocol | gRPC |\n| --- | --- | --- | --- |\n".to_owned();
        for (whose, certificate) in certificates {
            let connect = || if whose == PEER { peer() } else { visitor(certificate.clone()) };
            for (how, password) in LOGINS {
                let login = password.map(|password| (role.name, password));
                let wire = describe(&over_wire(connect(), login, how == X509).await, &commands);
                let grpc = match how {
                    X509 => "–".to_owned(),
                    _ => describe(&over_grpc(connect(), login).await, &groups),
                };
                table += &format!("| {whose} | {how} | {wire} | {grpc} |\n");
            }
        }
        (role.name, own, table)
    }))
    .await;

    let mut rows = BTreeMap::<String, Vec<String>>::new();
    let commands = coffer_commands::commands().map(|spec| spec.name);
    for call in CALLS.iter().flat_map(|(_, calls)| calls.iter().copied()).chain(commands) {
        let mut who: Vec<_> =
            of_roles.iter().filter(|(_, own, _)| own.contains(call)).map(|(role, ..)| *role).collect();
        if who.len() == ROLES.len() {
            who = vec!["*every user*"];
        }
        who.extend(public.contains(call).then_some("*public*"));
        who.extend(of_members.contains(call).then_some("*members*"));
        who.extend(of_unsealed.contains(call).then_some("*unsealed members*"));
        rows.entry(who.join(", ")).or_default().push(format!("`{call}`"));
    }
    let rows: Vec<_> =
        rows.iter().map(|(who, calls)| format!("| {} | {who} |\n", calls.join(", "))).collect();
    let mut tables =
        BTreeSet::from([format!("| Commands and calls | Who |\n| --- | --- |\n{}", rows.concat())]);
    tables.extend(of_roles.into_iter().map(|(_, _, table)| table));
    let manual = std::fs::read_to_string(repository().join("docs/access.md")).unwrap();
    let missing: Vec<_> =
        tables.into_iter().filter(|table| !manual.contains(&format!("{table}\n"))).collect();
    assert!(missing.is_empty(), "docs/access.md differs from what passes:\n\n{}", missing.join("\n"));
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_members_certificate_counts_only_for_its_id_and_while_it_is_a_member() {
    let secured = Secured::start(1).await;
    let outsider = member_tls(&secured.set, &secured.authority, 9);
    let mut grpc = secured.visitor(secured.set.leader().await, None).peer(outsider).grpc(None);
    for (claim, call, passes) in [
        (1, "Members/TellDenied", false),
        (1, "Raft/Recall", false),
        (9, "Members/TellDenied", false),
        (9, "Raft/Recall", true),
    ] {
        grpc.claims_member = claim;
        assert_eq!(
            grpc.passes(&format!("/coffer.internal.v1.{call}"), ()).await,
            passes,
            "{call} as {claim}"
        );
    }
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_is_refused_without_a_leader_and_after_a_restart() {
    let mut secured = Secured::start(2).await;
    let [removed, _] = secured.join(3).await;
    let passes = async |secured: &Secured, id: u64, tls: &Arc<MemberTls>, call: &str| {
        let mut grpc = secured.visitor(secured.set.member(1), None).peer(tls.clone()).grpc(None);
        grpc.claims_member = id;
        grpc.passes(&format!("/coffer.internal.v1.{call}"), 1.0_f32).await
    };
    let log = secured.set.member(1).serving().log.clone();
    let is_stored = || {
        let stored = log.peer_keys();
        stored.keys.iter().any(|key| key.member_id == 3) && stored.seen.iter().any(|seen| seen.member_id == 3)
    };
    while !is_stored() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    drop(log);
    assert!(passes(&secured, 3, &removed, "Raft/Vote").await);
    secured.set.kill(3);
    let leader = secured.set.leader().await;
    leader.raft().change_membership(ChangeMembers::RemoveNodes([3].into()), false).await.unwrap();
    secured.set.applied_everywhere(leader.last_index()).await;

    secured.set.kill(2);
    secured.set.kill(1);
    // Without a majority the member can't finish its boot, but it refuses the removed member from the moment that its log is open.
    let restarted = secured.set.launch(1).await;
    crate::tests::until("the open log", || async { restarted.member.log().is_some() }).await;
    assert!(!passes(&secured, 3, &removed, "Raft/Vote").await);
    let unknown = member_tls(&secured.set, &secured.authority, 4);
    assert!(passes(&secured, 4, &unknown, "Members/TellDenied").await, "it may have joined meanwhile");
    secured.set.stop().await;
}
