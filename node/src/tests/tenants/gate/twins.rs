//! Every command on three twins: an open tenant, a suspended one, and one at its quota.
//!
//! The commands include the `samples`, which have a line for each row of the command table. So a new command joins by itself, and must
//! be refused for the suspended tenant and billed to the others, unless [`WITHOUT_DATA`] lists it.

use bson::{Bson, Document, doc};
use coffer_commands::{Trait, spec_of};
use coffer_proto::v1::RunCommandRequest;

use super::{OVER_QUOTA, SUSPENDED, Tenancy, code_of};
use crate::tests::commands::{code, ways_to_a_database};
use crate::tests::{bson, document};

/// The commands whose samples use no database, besides those that need no login and those for users and roles. Other tests
/// cover `getMore` and `commitTransaction` with a cursor and a transaction.
const WITHOUT_DATA: &str = "abortTransaction commitTransaction connPoolStats currentOp endSessions fsync getClusterParameter \
    getCmdLineOpts getDefaultRWConcern getLog getMore getParameter hostInfo killAllSessions killCursors killOp killSessions \
    listCommands listDatabases refreshSessions replSetGetConfig replSetGetStatus rolesInfo serverStatus setClusterParameter \
    setDefaultRWConcern setParameter startSession top updateUser";

/// `value` with `database` wherever a text begins with `shop`.
fn in_database(value: &Bson, database: &str) -> Bson {
    match value {
        Bson::String(text) => {
            text.strip_prefix("shop").map_or(text.clone(), |rest| format!("{database}{rest}")).into()
        }
        Bson::Array(items) => items.iter().map(|item| in_database(item, database)).collect(),
        Bson::Document(fields) => Bson::Document(
            fields.iter().map(|(name, value)| (name.clone(), in_database(value, database))).collect(),
        ),
        other => other.clone(),
    }
}

impl Tenancy {
    async fn fill(&mut self, database: &str) {
        self.wire
            .ok(doc! { "insert": "rows", "documents": [{ "_id": 1, "text": "a" }], "$db": database })
            .await;
        let index = doc! { "key": { "text": 1 }, "name": "text_1" };
        self.wire.ok(doc! { "createIndexes": "rows", "indexes": [index], "$db": database }).await;
    }

    /// Runs `command` on `database`. Returns its error code, and the number of operations that the database's tenant has paid.
    async fn outcome(&self, command: &Document, database: &str) -> (i32, u64) {
        let tenant = database.split('_').next().unwrap();
        let before = self.cost(tenant).operations;
        let retargeted = in_database(&command.into(), database).as_document().unwrap().clone();
        // A command that names its database is sent to that of another tenant, who must not pay for it.
        let names_database = retargeted != *command && !command.contains_key("aggregate");
        let sent_to = if names_database { "bystander_shop" } else { database };
        let request = RunCommandRequest {
            database: sent_to.to_owned(),
            command: bson(retargeted),
            ..RunCommandRequest::default()
        };
        let code = match self.member().documents().run_command(request).await {
            Ok(reply) => code_of(&document(&reply.get_ref().reply)),
            Err(status) => code(&status),
        };
        (code, self.cost(tenant).operations - before)
    }

    /// How much a database holds, by several measures.
    async fn contents(&mut self, database: &str) -> [i32; 4] {
        let stats = self.wire.ok(doc! { "dbStats": 1, "$db": database }).await;
        ["collections", "objects", "indexes", "dataSize"].map(|measure| stats.get_i32(measure).unwrap())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_passes_the_gate_and_is_billed_to_the_tenant_whose_database_it_uses() {
    let mut tenancy = Tenancy::start().await;
    for database in ["suspended_shop", "bystander_shop"] {
        tenancy.fill(database).await;
    }
    tenancy.insert_noise("full_ballast", 100).await;
    tenancy.set_suspended("suspended", true).await;
    let unused = ["suspended", "bystander"].map(|tenant| tenancy.cost(tenant).operations);
    let mut wrong = Vec::new();
    let mut twins = 0;
    let mut are_used_up = true;
    let mut over_quota = 0;
    for command in ways_to_a_database() {
        if are_used_up {
            twins += 1;
            tenancy.set_quota("full", 0).await;
            tenancy.fill(&format!("open_{twins}")).await;
            tenancy.fill(&format!("full_{twins}")).await;
            tenancy.set_quota("full", 1000).await;
        }
        let [open_database, full_database] = ["open", "full"].map(|tenant| format!("{tenant}_{twins}"));
        let spec = spec_of(command.keys().next().unwrap()).unwrap();
        let uses_data = spec.right != coffer_access::Right::Anyone
            && !spec.right.is_of_users()
            && !WITHOUT_DATA.split(' ').any(|name| name == spec.name);
        let before = tenancy.contents(&full_database).await;
        let open = tenancy.outcome(&command, &open_database).await;
        let suspended = tenancy.outcome(&command, "suspended_shop").await;
        let full = tenancy.outcome(&command, &full_database).await;
        let has_grown =
            tenancy.contents(&full_database).await.iter().zip(before).any(|(now, then)| *now > then);
        let may_write = spec.has(Trait::Writes) || spec.name == "aggregate";
        let is_right = match uses_data {
            true => {
                (open.1, suspended, full.1) == (1, (SUSPENDED, 0), 1)
                    && ![SUSPENDED, OVER_QUOTA].contains(&open.0)
                    && (full.0 == open.0 || (may_write && full.0 == OVER_QUOTA))
            }
            false => open.1 == 0 && suspended == open && full == open,
        };
        if !is_right || has_grown {
            wrong.push(format!(
                "{command}: open {open:?}, suspended {suspended:?}, full {full:?}, grown {has_grown}"
            ));
        }
        let frees_room = spec.name == "delete" || spec.name.starts_with("drop");
        assert!(!(frees_room && full.0 == OVER_QUOTA), "{command}");
        over_quota += usize::from(full.0 == OVER_QUOTA);
        are_used_up = uses_data && may_write && open.0 == 0;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(over_quota >= 10, "{over_quota}");
    assert_eq!(["suspended", "bystander"].map(|tenant| tenancy.cost(tenant).operations), unused);
    assert!(!tenancy.cost("open").processor_time.is_zero());
    tenancy.set.stop().await;
}
