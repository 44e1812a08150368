//! Replica sets that require TLS and logins. Real processes and stock clients are in the process tests.

mod dumps;
mod forwarding;
mod logins;
mod matrix;
mod reach;
mod roles;
mod shares;
mod tenants;
mod users;
mod visitor;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bson::{Bson, doc};
use coffer_access::{AccessSettings, IdentityMode, TlsMode};
use coffer_tls::{Authority, CA_FILE, ClientTls, Holder, MemberFiles, MemberTls};
use openraft::BasicNode;
use tempfile::TempDir;
use visitor::{SecureWire, Visitor};

use super::{ReplicaSet, TestMember, limits};

/// The password of all users.
const PASSWORD: &str = "correct horse";

/// A replica set with its CA.
struct Secured {
    set: ReplicaSet,
    authority: Authority,
    certs: TempDir,
}

impl Secured {
    async fn start(members: u64) -> Self {
        Self::start_with(members, AccessSettings::default()).await
    }

    async fn start_with(members: u64, settings: AccessSettings) -> Self {
        Self::elect(ReplicaSet::new(limits(), 1 << 30, false), members, settings).await
    }

    /// Three members that soon notice the loss of their leader.
    async fn start_with_quick_elections(settings: AccessSettings) -> Self {
        let mut set = ReplicaSet::new(limits(), 1 << 30, false);
        set.use_quick_elections();
        Self::elect(set, 3, settings).await
    }

    async fn elect(mut set: ReplicaSet, members: u64, settings: AccessSettings) -> Self {
        let certs = TempDir::new().unwrap();
        let authority = Authority::create(certs.path(), set.cluster.as_str()).unwrap();
        authority.issue(&Holder::Client("operator".to_owned()), None).unwrap();
        for id in 1..=members {
            let settings = AccessSettings {
                tls_mode: TlsMode::Require,
                tls: Some(member_tls(&set, &authority, id)),
                identity_mode: IdentityMode::Require,
                operators: vec!["CN=operator".to_owned()],
                consoles: Vec::new(),
                ..settings
            };
            set.access.insert(id, settings);
        }
        set.elect(members).await;
        Self { set, authority, certs }
    }

    /// Adds a learner, and waits until it has got data. Returns its certificate with its key, and without.
    async fn join(&mut self, id: u64) -> [Arc<MemberTls>; 2] {
        let files = member_files(&self.set, &self.authority, id);
        let [with_key, without] = [(); 2].map(|()| MemberTls::load(files.clone()).unwrap());
        let settings = AccessSettings { tls: Some(with_key.clone()), ..self.set.access[&1].clone() };
        self.set.access.insert(id, settings);
        let node = BasicNode::new(&self.set.start_member(id).await.address);
        let leader = self.set.leader().await;
        leader.raft().add_learner(id, node, false).await.unwrap();
        self.set.applied_everywhere(leader.last_index()).await;
        [with_key, without]
    }

    fn visitor(&self, member: &TestMember, certificate: Option<PathBuf>) -> Visitor {
        Visitor::new(&member.address, ClientTls { ca: Some(self.certs.path().join(CA_FILE)), certificate })
    }

    /// The operator's connection to the leader.
    async fn operator(&self) -> SecureWire {
        let visitor = self.visitor(self.set.leader().await, Some(self.certs.path().join("operator.pem")));
        let mut wire = visitor.wire().await.unwrap();
        assert_eq!(wire.x509().await, 0);
        wire
    }

    /// Creates a user of `admin`, and logs it in at the leader.
    async fn user(&self, name: &str, roles: &[&str]) -> SecureWire {
        let create = doc! { "createUser": name, "pwd": PASSWORD, "roles": granted(roles), "$db": "admin" };
        self.operator().await.ok(create).await;
        self.login(self.set.leader().await, name).await
    }

    async fn login(&self, member: &TestMember, name: &str) -> SecureWire {
        self.set.applied_everywhere(self.set.leader().await.last_index()).await;
        let mut wire = self.visitor(member, None).wire().await.unwrap();
        assert_eq!(wire.scram(name, PASSWORD).await, 0);
        wire
    }
}

/// Issues and loads the certificate of a member.
fn member_tls(set: &ReplicaSet, authority: &Authority, id: u64) -> Arc<MemberTls> {
    MemberTls::load(member_files(set, authority, id)).unwrap()
}

fn member_files(set: &ReplicaSet, authority: &Authority, id: u64) -> MemberFiles {
    let certificate =
        authority.issue(&Holder::Member { id, hosts: vec!["127.0.0.1".to_owned()] }, None).unwrap();
    MemberFiles {
        cluster: set.cluster.to_string(),
        member: id,
        ca: certificate.with_file_name(CA_FILE),
        client_ca: certificate.with_file_name(CA_FILE),
        member_certificate: certificate.clone(),
        certificate,
        crl: None,
        subjects: BTreeMap::new(),
    }
}

/// Roles of one database are granted on `shop`.
fn granted(roles: &[&str]) -> Bson {
    let database =
        |role| if coffer_access::Role::named(role).unwrap().is_of_database() { "shop" } else { "admin" };
    roles.iter().map(|role| doc! { "role": *role, "db": database(role) }).collect()
}
