//! What logins see of their own tenant, and of others.

use bson::{Document, doc};
use coffer_client::tenants::ChangeTenantRequest;
use coffer_client::{Client, ClientOptions, Credentials};
use coffer_proto::message;
use coffer_tls::{CA_FILE, Holder};

use super::visitor::SecureWire;
use super::{PASSWORD, Secured, granted};
use crate::tests::TIMEOUT;
use crate::tests::commands::{as_of_driver, batch, ways_to_a_database};
use crate::tests::tenants::insert;

impl Secured {
    /// A driver that may do everything.
    async fn owner(&self) -> Client {
        let create = doc! { "createUser": "CN=owner", "roles": granted(&["projectOwner", "root"]), "$db": "$external" };
        self.operator().await.ok(create).await;
        let certificate = self.authority.issue(&Holder::Client("owner".to_owned()), None).unwrap();
        let credentials =
            Credentials::default().ca_file(self.certs.path().join(CA_FILE)).certificate_file(certificate);
        let options =
            ClientOptions { deadline: TIMEOUT, ..ClientOptions::new([&self.set.member(1).address]) };
        Client::connect_with(options, credentials).unwrap()
    }

    /// Creates a user that may read and write the databases of `tenant`, and logs it in.
    async fn user_of_tenant(&self, tenant: &str) -> SecureWire {
        let roles = [doc! { "role": "readWrite", "db": format!("tenant/{tenant}") }];
        let create = doc! { "createUser": tenant, "pwd": PASSWORD, "roles": roles.to_vec(), "$db": "admin" };
        self.operator().await.ok(create).await;
        self.login(self.set.member(1), tenant).await
    }
}

/// The code and the message of the reply to each command, sent to the database `shop`.
async fn answers(wire: &mut SecureWire) -> Vec<(Document, Option<i32>, Option<String>)> {
    let mut answers = Vec::new();
    for command in ways_to_a_database().into_iter().filter(|command| !command.contains_key("logout")) {
        let reply = wire.run(as_of_driver(command.clone())).await;
        answers.push((command, reply.get_i32("code").ok(), reply.get_str("errmsg").ok().map(str::to_owned)));
    }
    answers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_neither_learns_the_state_of_a_tenant_nor_adds_to_its_bill() {
    let secured = Secured::start(1).await;
    let owner = secured.owner().await;
    owner.tenants().set_rule("{tenant}").await.unwrap();
    for database in ["shop", "bank"] {
        insert(&owner, database, vec![doc! {}]).await;
    }
    let member = secured.set.member(1);
    let mut strangers =
        [secured.user_of_tenant("bank").await, secured.visitor(member, None).wire().await.unwrap()];
    let shop = member.serving().engine.system().tenants().unwrap().named("shop").unwrap().0.id;
    let operations = || member.member.requests().memory().meter().costs()[&shop].operations;
    let before = operations();
    let while_open = [answers(&mut strangers[0]).await, answers(&mut strangers[1]).await];
    assert_eq!(operations(), before);

    let suspend = message!(ChangeTenantRequest { name: "shop".to_owned(), is_suspended: Some(true) });
    owner.tenants().change(suspend).await.unwrap();
    for is_erased in [false, true] {
        if is_erased {
            owner.tenants().erase("shop", None).await.unwrap();
        }
        for (stranger, expected) in strangers.iter_mut().zip(&while_open) {
            for (answer, expected) in answers(stranger).await.iter().zip(expected) {
                assert_eq!(answer, expected);
            }
        }
    }
    secured.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_of_the_whole_set_shows_exactly_the_databases_of_a_granted_tenant() {
    let secured = Secured::start(1).await;
    let owner = secured.owner().await;
    owner.tenants().set_rule("{tenant}_*").await.unwrap();
    insert(&owner, "acme_shop", vec![doc! {}]).await;
    let mut acme = secured.user_of_tenant("acme").await;
    let stage = doc! { "$changeStream": { "allChangesForCluster": true } };
    let (_, id) =
        batch(&acme.ok(doc! { "aggregate": 1, "pipeline": [stage], "cursor": {}, "$db": "admin" }).await);
    let mut next_events = async |count: usize| {
        let mut seen = Vec::new();
        while seen.len() < count {
            let (events, _) =
                batch(&acme.ok(doc! { "getMore": id, "collection": "$cmd.aggregate", "$db": "admin" }).await);
            seen.extend(events.iter().map(|event| {
                let database = event.get_document("ns").unwrap().get_str("db").unwrap();
                format!("{} {database}", event.get_str("operationType").unwrap())
            }));
        }
        seen
    };
    for database in ["globex_shop", "plain", "acme_shop", "acme_later"] {
        insert(&owner, database, vec![doc! {}]).await;
    }
    assert_eq!(next_events(2).await, ["insert acme_shop", "insert acme_later"]);
    for database in ["globex_shop", "acme_later"] {
        owner.database(database).drop().await.unwrap();
    }
    assert_eq!(next_events(2).await, ["drop acme_later", "dropDatabase acme_later"]);
    secured.set.stop().await;
}
