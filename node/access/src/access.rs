//! Decides whether a caller may make a call.
//!
//! Invariants:
//! - A leader decides only after its term has begun, so an acknowledged revocation holds for every later write.
//! - A member that has not heard of a leader for `max_staleness` serves no data.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keys::Keys;
use coffer_proto::internal::v1::GrantedRole;
use coffer_replica::{Deadline, Member, MemberState, ServiceError, Serving, term_that_has_begun};
use coffer_storage::streams::Namespaces;
use coffer_tls::Presented;
use parking_lot::Mutex;

use crate::journal::{Journal, Occurrence};
use crate::peers::Challenges;
use crate::remote::{Identity, Remote, Remotes};
use crate::rights::{Resource, Right};
use crate::roles::{MONITOR, OF_LEADER, OPERATE, ORGANIZATION_OWNER, ROLES, gives};
use crate::settings::{AccessSettings, IdentityMode, TlsMode};
use crate::tenant_scope::scope_of;
use crate::throttle::Throttle;
use crate::users::{EXTERNAL, UserCache, UserName, Users};

/// Connections without a login may take `1 / STRANGERS_SHARE` of all connections. A driver needs two for its monitors.
const STRANGERS_SHARE: usize = 4;

/// Within this time after a leader's heartbeat, a member knows who the members are.
const IN_TOUCH: Duration = Duration::from_secs(2);

/// The number of queues in which client addresses take turns at checking passwords.
pub(crate) const PASSWORD_QUEUES: usize = 256;

/// The access control of a member.
pub struct Access {
    /// The member.
    pub member: Arc<Member>,
    /// The member's keys, used here for alerts and the audit log.
    pub keys: Arc<Keys>,
    /// The member's settings for TLS and logins.
    pub settings: AccessSettings,
    pub(crate) journal: Journal,
    pub(crate) remotes: Remotes,
    pub(crate) challenges: Challenges,
    pub(crate) throttle: Mutex<Throttle>,
    pub(crate) password_queues: [Arc<tokio::sync::Mutex<()>>; PASSWORD_QUEUES],
    /// Held while a password is checked: all addresses together get one processor.
    pub(crate) hashing: tokio::sync::Mutex<()>,
    /// Held while a user is changed.
    pub(crate) changing: tokio::sync::Mutex<()>,
    users: UserCache,
    /// The roles of operators. The roles include `clusterAdmin`, because a grant is a write, which may be impossible when a member must be replaced.
    operator_roles: [GrantedRole; 2],
}

impl Access {
    /// Creates the access control. Call this before the member connects to its peers.
    pub fn new(keys: Arc<Keys>, settings: AccessSettings) -> Arc<Self> {
        if let Some(tls) = settings.tls.clone() {
            keys.member.trust().set_tls(tls, settings.tls_mode >= TlsMode::Prefer);
        }
        Arc::new(Self {
            journal: Journal::new(keys.audit.clone()),
            member: keys.member.clone(),
            keys,
            settings,
            remotes: Remotes::default(),
            challenges: Challenges::default(),
            throttle: Mutex::default(),
            password_queues: std::array::from_fn(|_| Arc::default()),
            hashing: tokio::sync::Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            users: UserCache::default(),
            operator_roles: [ORGANIZATION_OWNER, "clusterAdmin"]
                .map(|role| GrantedRole { role: role.to_owned(), database: "admin".to_owned() }),
        })
    }

    /// Whether calls need a login.
    pub fn is_enforced(&self) -> bool {
        self.settings.identity_mode == IdentityMode::Require
    }

    /// Registers a new connection, of `max_connections` in all.
    pub fn connected(&self, address: SocketAddr, max_connections: usize) -> Arc<Remote> {
        self.remotes.add(
            address,
            if self.is_enforced() { max_connections.div_ceil(STRANGERS_SHARE) } else { usize::MAX },
        )
    }

    /// Logs a failed TLS handshake with its reason.
    pub fn handshake_failed(&self, remote: &Remote, error: &dyn std::fmt::Display) {
        let address = remote.address.ip();
        let reason = format!("TLS: {error}");
        if self.journal.note("unknown".to_owned(), address, Occurrence::LoginFailed { reason }) {
            tracing::warn!(%address, %error, "a TLS handshake failed");
        }
    }

    /// Checks a call against `tls.mode`.
    ///
    /// # Errors
    /// The member requires TLS, and the connection has none.
    pub fn check_transport(&self, remote: &Remote) -> Result<(), ServiceError> {
        match self.settings.tls_mode {
            TlsMode::Require if !remote.has_tls() => {
                let reason = "this member requires TLS: use tls=true and tlsCAFile in a connection string, or `coffer --ca-file`";
                let failed = Occurrence::LoginFailed { reason: "no TLS".to_owned() };
                self.journal.note("unknown".to_owned(), remote.address.ip(), failed);
                return Err(ServiceError::Unauthenticated(reason));
            }
            TlsMode::Accept | TlsMode::Prefer if !remote.has_tls() => {
                self.journal.straggler(format!("{} connects without TLS", remote.address.ip()));
            }
            _ => {}
        }
        Ok(())
    }

    /// The clients of the last minutes that a stricter mode would refuse.
    pub fn stragglers(&self) -> Vec<String> {
        self.journal.stragglers()
    }

    /// Admits or refuses `call`, which needs `right` on a resource.
    ///
    /// # Errors
    /// `Unauthorized`; or this member can't decide, because the member doesn't serve or may have outdated users.
    pub async fn authorize(
        &self,
        who: &Identity,
        call: &'static str,
        right: Right,
        on: Resource<'_>,
    ) -> Result<(), ServiceError> {
        let needs_leader = OF_LEADER.iter().any(|rights| rights.contains(&right));
        self.decide(who, call, right, on, needs_leader).await
    }

    /// Admits or refuses a call that changes nothing, such as the `explain` of a write. Unlike in `authorize`, a follower may decide
    /// on any right.
    ///
    /// # Errors
    /// As [`Access::authorize`].
    pub async fn authorize_read(
        &self,
        who: &Identity,
        call: &'static str,
        right: Right,
        on: Resource<'_>,
    ) -> Result<(), ServiceError> {
        self.decide(who, call, right, on, false).await
    }

    async fn decide(
        &self,
        who: &Identity,
        call: &'static str,
        right: Right,
        on: Resource<'_>,
        needs_leader: bool,
    ) -> Result<(), ServiceError> {
        if right == Right::Anyone || self.settings.identity_mode == IdentityMode::Off {
            return Ok(());
        }
        if self.is_enforced() && who.login.is_some() {
            self.await_current(right, needs_leader).await?;
        }
        match self.holds(who, right, on) {
            Ok(true) => {}
            Ok(false) => self.refuse(who, call, || refusal(who, call, right, on))?,
            Err(error) if self.is_enforced() => return Err(error),
            Err(_) => {}
        }
        let admitted = || {
            let address = who.remote.address.ip().to_string();
            AuditEvent::new(AuditAction::CallAdmitted { address, call: call.to_owned() })
                .by(self.describe(who))
        };
        match right {
            Right::OwnKey | Right::Override | Right::ManageBackups => self.keys.audit.record(admitted()),
            _ if right == Right::BackUp || OPERATE.contains(&right) => {
                self.keys.audit.record_access(admitted())
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether an answer may contain what needs `right`. Nothing is logged.
    pub fn permits(&self, who: &Identity, right: Right, on: Resource<'_>) -> bool {
        !self.is_enforced() || self.holds(who, right, on).unwrap_or(false)
    }

    /// The namespaces that a change stream over the whole set may show now. `before` has the namespaces that the stream has shown so
    /// far.
    ///
    /// # Errors
    /// `Unauthorized` if the caller may see nothing, or less than before: the client would take silence for "no changes". Also fails
    /// if this member doesn't serve.
    pub fn watchable(
        &self,
        who: &Identity,
        call: &'static str,
        before: &Namespaces,
    ) -> Result<Namespaces, ServiceError> {
        if !self.is_enforced() {
            return Ok(Namespaces::all());
        }
        let users = self.users()?;
        let now = users.roles.watchable(stored_roles(&users, who).unwrap_or_default());
        let why = match (now.covers(before), now.is_empty()) {
            (true, false) => return Ok(now),
            (true, true) => {
                "it needs a role such as read, or the actions changeStream and find, on at least one collection"
            }
            (false, _) => {
                "its user has lost the right to some of the events: open a new stream for the others"
            }
        };
        self.refuse(who, call, || format!("not authorized for a change stream over all databases: {why}"))
            .map(|()| now)
    }

    /// Redacts an error for a caller who may not be logged in. The reason why a member doesn't serve can name the customer key.
    pub fn redact(&self, mut error: ServiceError) -> ServiceError {
        if let ServiceError::NotServing(not_serving) = &mut error
            && self.is_enforced()
        {
            "`coffer status` shows the reason to operators".clone_into(&mut not_serving.reason);
        }
        error
    }

    /// Whether a list of databases for this caller may contain `database`.
    pub fn shows_database(&self, who: &Identity, database: &str) -> bool {
        let on = Resource::database(database);
        [Right::DbStats, Right::ViewUser, Right::ListDatabases]
            .into_iter()
            .any(|right| self.permits(who, right, on))
            || self.has_privilege_in(who, on)
    }

    /// Whether a role gives the caller anything on a collection, or on any part of a database.
    pub fn has_privilege_in(&self, who: &Identity, on: Resource<'_>) -> bool {
        self.users().is_ok_and(|users| {
            self.directly_or_by_tenant(on, |on| users.roles.touch(self.roles_in(&users, who), on))
        })
    }

    /// The roles of a caller. Stored roles are left out if this member can't read the users.
    pub fn roles(&self, who: &Identity) -> Vec<GrantedRole> {
        self.roles_in(&self.users().unwrap_or_default(), who).cloned().collect()
    }

    /// Admits a call between members, whose caller claims to be member `claimed`. Without TLS, the claim is not checked.
    ///
    /// # Errors
    /// The caller's certificate is not the claimed member's, the member was removed, or the member has not proven its key.
    pub fn authorize_peer(
        &self,
        who: &Identity,
        call: &'static str,
        right: Right,
        claimed: Option<u64>,
    ) -> Result<(), ServiceError> {
        if !who.remote.has_tls() {
            return Ok(());
        }
        let certificate = who.remote.certificate();
        let reason = match certificate.filter(|shown| shown.member.is_some() && shown.member == claimed) {
            None => "this call needs the certificate of the calling member".to_owned(),
            Some(_) if right != Right::Join && claimed.is_some_and(|id| self.is_outsider(id)) => {
                "the caller is not a member of this replica set".to_owned()
            }
            Some(shown) => match self.admits_to_data(&who.remote, shown, right) {
                Err(lack) => format!("the caller {lack}"),
                Ok(()) => {
                    who.remote.recognize();
                    return Ok(());
                }
            },
        };
        let name = certificate.map_or("anonymous", |certificate| &certificate.subject).to_owned();
        self.journal.note(name, who.remote.address.ip(), Occurrence::Refused { call, enforced: true });
        Err(ServiceError::Unauthorized(reason))
    }

    /// Checks the key of a peer whose call needs `UnsealedPeer`. A connection stays admitted when the peer replaces its key, until
    /// `watch` closes the connection.
    fn admits_to_data(&self, remote: &Remote, shown: &Presented, right: Right) -> Result<(), &'static str> {
        if right == Right::UnsealedPeer && !remote.has_data.load(Ordering::Acquire) {
            let trust = self.member.trust();
            // Read before the check: a sealed member can't judge the peer's key, and must check again once unsealed.
            let is_unsealed = trust.own().is_some();
            trust.admits(shown)?;
            remote.has_data.store(is_unsealed, Ordering::Release);
        }
        Ok(())
    }

    /// A caller's name for logs and alerts.
    pub fn describe(&self, who: &Identity) -> String {
        who.login
            .as_ref()
            .map_or("anonymous".to_owned(), |login| self.qualify(&login.name.name, &login.name.database))
    }

    /// The name of a user or a role for logs. Logs are not encrypted, so the database appears only as an id.
    pub fn qualify(&self, name: &str, database: &str) -> String {
        if matches!(database, "admin" | EXTERNAL) {
            return name.to_owned();
        }
        match self.member.serving().ok().and_then(|serving| serving.engine.databases().id(database)) {
            Some(id) => format!("{name}@#{}", id.0),
            None => format!("{name}@#new"),
        }
    }

    pub(crate) fn users(&self) -> Result<Arc<Users>, ServiceError> {
        self.users.current(&self.member.serving()?.engine)
    }

    /// Whether this member's configuration file lists `name` as an operator.
    pub(crate) fn is_operator(&self, name: &UserName) -> bool {
        name.database == EXTERNAL && self.settings.operators.contains(&name.name)
    }

    /// The roles that this member's configuration file gives to `name`.
    pub(crate) fn configured_roles(&self, name: &UserName) -> &[GrantedRole] {
        if self.is_operator(name) { &self.operator_roles } else { &[] }
    }

    /// Whether this member's file lists a name as a console.
    pub(crate) fn is_console(&self, name: &UserName) -> bool {
        name.database == EXTERNAL && self.settings.consoles.contains(&name.name)
    }

    /// Logs a refusal, and returns the refusal as an error if rights are enforced.
    pub(crate) fn refuse(
        &self,
        who: &Identity,
        call: &'static str,
        message: impl FnOnce() -> String,
    ) -> Result<(), ServiceError> {
        let name = self.describe(who);
        let address = who.remote.address.ip();
        let enforced = self.is_enforced();
        match self.settings.identity_mode {
            IdentityMode::Off => return Ok(()),
            IdentityMode::Learn if who.login.is_none() => {
                self.journal.straggler(format!("{address} calls without a login"))
            }
            IdentityMode::Learn => {
                self.journal.straggler(format!("{name} at {address} has no role for {call}"))
            }
            IdentityMode::Require => {}
        }
        self.journal.note(name, address, Occurrence::Refused { call, enforced });
        if enforced { Err(ServiceError::Unauthorized(message())) } else { Ok(()) }
    }

    pub(crate) fn roles_in<'a>(
        &'a self,
        users: &'a Users,
        who: &Identity,
    ) -> impl Iterator<Item = &'a GrantedRole> {
        let of_file = who.login.as_ref().map_or(&[][..], |login| self.configured_roles(&login.name));
        stored_roles(users, who).into_iter().flatten().chain(of_file)
    }

    fn holds(&self, who: &Identity, right: Right, on: Resource<'_>) -> Result<bool, ServiceError> {
        let Some(login) = &who.login else { return Ok(false) };
        let rescues = right == Right::Override && self.member.state() == MemberState::Sealed;
        let is_enough = |role| right == Right::Login || rescues || gives(role, right, on.database);
        if self.configured_roles(&login.name).iter().any(is_enough) {
            return Ok(true);
        }
        let is_status = || !right.is_of_database() && MONITOR.contains(&right);
        let users = match self.users() {
            Err(_) if (rescues || right == Right::Audit || is_status()) && self.is_console(&login.name) => {
                return Ok(true);
            }
            users => users?,
        };
        let roles = stored_roles(&users, who);
        Ok(roles.is_some_and(|roles| {
            right == Right::Login || self.directly_or_by_tenant(on, |on| users.roles.give(roles, right, on))
        }))
    }

    /// Whether `is_granted` holds for a resource, either in the resource's own database or across all databases of its tenant.
    pub(crate) fn directly_or_by_tenant(
        &self,
        on: Resource<'_>,
        is_granted: impl Fn(Resource<'_>) -> bool,
    ) -> bool {
        let scope = || scope_of(&self.member.serving().ok()?.engine, on.database);
        is_granted(on)
            || (!on.database.is_empty()
                && scope().is_some_and(|scope| is_granted(Resource { database: &scope, ..on })))
    }

    /// Waits until this member's users are current enough to decide on `right`.
    async fn await_current(&self, right: Right, needs_leader: bool) -> Result<(), ServiceError> {
        let Ok(serving) = self.member.serving() else { return Ok(()) };
        let deadline = Deadline::after(self.member.limits().default_deadline);
        let leads = serving.is_leader();
        // The status must be available when nothing else is.
        if needs_leader || (leads && (right.is_of_database() || OPERATE.contains(&right))) {
            match term_that_has_begun(&serving.raft, &deadline).await {
                Ok(_) => {}
                Err(ServiceError::NotLeader(_)) if !needs_leader => {}
                Err(error @ ServiceError::NotLeader(_)) => return Err(error),
                Err(_) => return Err(ServiceError::ReadNotConfirmed("this member's term has not begun")),
            }
        }
        while right.is_of_database() && self.staleness(&serving) > self.settings.max_staleness {
            if serving.since.elapsed() > IN_TOUCH {
                return Err(ServiceError::ReadNotConfirmed(
                    "this member is out of touch with the leader, so its users may be outdated",
                ));
            }
            // This member has just started, and the leader's first heartbeat is on the way.
            tokio::time::sleep(IN_TOUCH / 40).await;
        }
        Ok(())
    }

    /// How long ago this member was known to have all committed changes.
    pub(crate) fn staleness(&self, serving: &Serving) -> Duration {
        let as_leader = serving.with_view(|view| view.majority_silence());
        as_leader.unwrap_or_else(|| {
            let current_at =
                self.member.freshness().current_at_ms(serving.engine.databases().published_index());
            Duration::from_millis(serving.now_ms().abs_diff(current_at))
        })
    }

    /// Whether `id` is certainly no member. A member that may lag can be certain only about removed members, because a leader that
    /// joined meanwhile must be accepted.
    fn is_outsider(&self, id: u64) -> bool {
        let member = &self.member;
        let was_removed = || member.log().is_some_and(|log| member.trust().was_removed(id, log));
        let Ok(serving) = member.serving() else { return was_removed() };
        !serving.knows_member(id) && (self.staleness(&serving) < IN_TOUCH || was_removed())
    }
}

/// The roles in the caller's user record. `None` if the caller is not a user.
fn stored_roles<'a>(users: &'a Users, who: &Identity) -> Option<&'a [GrantedRole]> {
    let login = who.login.as_ref()?;
    let user =
        users.get(&login.name).filter(|user| login.user_id.as_ref().is_none_or(|id| *id == user.id))?;
    users.admits(&login.name, &who.remote).then_some(&user.roles)
}

/// The message of a refusal. Tools recognize MongoDB's "requires authentication" and "not authorized".
fn refusal(who: &Identity, call: &str, right: Right, on: Resource<'_>) -> String {
    let Some(login) = &who.login else {
        return format!("command {call} requires authentication: log in with a password or a certificate");
    };
    let name = &login.name.name;
    let place = if right.is_of_database() && !on.database.is_empty() { on.database } else { "admin" };
    let action = right.action().map(|action| format!(", or the action {action}")).unwrap_or_default();
    match ROLES.iter().find(|role| role.has(right)) {
        Some(role) => format!(
            "not authorized on {place} to execute command {call}: {name} needs a role such as {}{action}",
            role.name
        ),
        None => format!("not authorized to execute command {call}: {name} is not a user"),
    }
}
