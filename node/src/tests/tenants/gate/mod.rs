//! The gate that every use of a tenant's database passes. What it shows to other users is in `access/tenants.rs`.

mod billing;
mod quota;
mod restores;
mod states;
mod twins;

use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use coffer_client::Client;
use coffer_client::tenants::ChangeTenantRequest;
use coffer_memory::TenantCost;
use coffer_proto::message;
use rand::RngExt;

use super::set_rule;
use crate::tests::mongo::{Wire, session};
use crate::tests::{ReplicaSet, TestMember, limits};

const SUSPENDED: i32 = 770_000_003;
const OVER_QUOTA: i32 = 770_000_004;
const RESTORED: i32 = 770_000_005;

/// One member, on which the first write to a database `NAME_...` creates the tenant NAME.
struct Tenancy {
    set: ReplicaSet,
    client: Client,
    wire: Wire,
}

impl Tenancy {
    async fn start() -> Self {
        let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
        let client = set.client();
        set_rule(&client).await;
        let wire = Wire::open(&set.member(1).address).await;
        Self { set, client, wire }
    }

    fn member(&self) -> &TestMember {
        self.set.member(1)
    }

    async fn set_suspended(&self, name: &str, is_suspended: bool) {
        let change =
            message!(ChangeTenantRequest { name: name.to_owned(), is_suspended: Some(is_suspended) });
        self.client.tenants().change(change).await.unwrap();
    }

    /// Sets the quota of a tenant; 0 means none.
    async fn set_quota(&self, name: &str, bytes: u64) {
        let change = message!(ChangeTenantRequest { name: name.to_owned(), quota_bytes: Some(bytes) });
        self.client.tenants().change(change).await.unwrap();
    }

    /// What the member has billed to a tenant so far.
    fn cost(&self, name: &str) -> TenantCost {
        let id = self.member().serving().engine.system().tenants().unwrap().named(name).unwrap().0.id;
        self.member().member.requests().memory().meter().costs().remove(&id).unwrap_or_default()
    }

    async fn stored_bytes(&self, name: &str) -> u64 {
        let mut described = self.client.tenants().describe(name).await.unwrap();
        described.tenants.remove(0).usage.unwrap().stored_bytes
    }

    /// Inserts `count` documents of 16 KiB, which can't be compressed, into the collection `c`.
    async fn insert_noise(&mut self, database: &str, count: usize) {
        let mut random = coffer_testkit::seeded();
        let mut noise = || {
            let bytes = (0..16 << 10).map(|_| random.random::<u8>()).collect();
            doc! { "noise": Binary { subtype: BinarySubtype::Generic, bytes } }
        };
        let documents = Vec::from_iter((0..count).map(|_| noise()));
        self.wire.ok(doc! { "insert": "c", "documents": documents, "$db": database }).await;
    }
}

/// The code of the error that refuses a command or its first statement; 0 if there is none.
fn code_of(reply: &Document) -> i32 {
    let of_bulk = || reply.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch"));
    let first =
        reply.get_array("writeErrors").or_else(|_| of_bulk()).ok().and_then(|all| all.first()?.as_document());
    first.unwrap_or(reply).get_i32("code").unwrap_or(0)
}

/// `command` in the first transaction of the session `id`.
fn within(id: u8, mut command: Document) -> Document {
    command.extend(doc! { "lsid": session(id), "txnNumber": 1_i64, "autocommit": false });
    command
}

/// Begins a transaction of the session `id` with `command`.
async fn begin(wire: &mut Wire, id: u8, mut command: Document) {
    command.insert("startTransaction", true);
    wire.ok(within(id, command)).await;
}

async fn commit(wire: &mut Wire, id: u8) -> i32 {
    wire.code(within(id, doc! { "commitTransaction": 1, "$db": "admin" })).await
}
