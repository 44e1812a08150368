//! `usersInfo`, `rolesInfo` and `connectionStatus`. Keys of passwords are returned only to dumps.

use std::collections::BTreeSet;

use bson::raw::RawBsonRef;
use bson::{Document, doc};
use coffer_access::manage::{self, add_privileges};
use coffer_access::{CustomRoles, EXTERNAL, Mechanism, PROFILE, ROLES, Resource, Right, Role, UserName};
use coffer_document::{DocumentError, ErrorCode, Filter, MAX_DOCUMENT_BYTES};
use coffer_proto::internal::v1::{GrantedRole, Privilege, ResourceKind, UserRecord};
use coffer_replica::ServiceError;

use crate::arguments::{Arguments, whole};
use crate::call::Call;
use crate::reply::{Reply, encode};
use crate::user_documents::{
    RESTRICTIONS, qualified_names, show_privileges, show_restrictions, show_roles, show_user,
};

/// `usersInfo`. Everybody may see their own user.
pub async fn users(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let filter = Filter::parse(&arguments.decoded("filter")?.unwrap_or_default())?;
    let with_custom_data = arguments.optional_flag("showCustomData")?.unwrap_or(true);
    // Databases and names; `None` for any.
    let wanted: BTreeSet<(Option<&str>, Option<&str>)> = match arguments.take("usersInfo") {
        Some(RawBsonRef::Document(all)) if all.get_bool("forAllDBs").unwrap_or(false) => {
            [(None, None)].into()
        }
        Some(names) if whole(names) != Some(1) => {
            let names = qualified_names(&call.database, "usersInfo", "user", names, ErrorCode::BadValue)?;
            names.into_iter().map(|(database, name)| (Some(database), Some(name))).collect()
        }
        _ => [(Some(call.database.as_str()), None)].into(),
    };
    let own = call.caller.identity.login.as_ref().map(|login| &login.name);
    for (database, name) in &wanted {
        let database = database.unwrap_or_default();
        if name.is_none_or(|name| own != Some(&UserName::new(database, name))) {
            call.require(Right::ViewUser, Resource::database(database)).await?;
        }
    }
    let details = Details::read(call, &mut arguments).await?;
    let mut shown = List::default();
    let is_wanted = |user: &UserName| {
        let database = Some(user.database.as_str());
        let name = Some(user.name.as_str());
        [(None, None), (database, None), (database, name)].iter().any(|way| wanted.contains(way))
    };
    for user in manage::list_where(&call.context.access, is_wanted)? {
        // Those that the filter drops don't fill the reply, however many privileges they have.
        if call.deadline.is_over() {
            return Err(ServiceError::Deadline("the users were listed"));
        }
        let mut user = details.user(&user)?;
        if !with_custom_data {
            user.remove("customData");
        }
        if filter.matches(&user)? {
            shown.push(user)?;
        }
    }
    Reply::new(doc! { "users": shown.documents }, 0)
}

/// `rolesInfo`. Everybody may see built-in roles, and their own.
pub async fn roles(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let details = Details::read(call, &mut arguments).await?;
    let own = inherited(&details.custom, &call.context.access.roles(&call.caller.identity));
    let granted =
        |(database, role): (&str, &str)| GrantedRole { role: role.to_owned(), database: database.to_owned() };
    let names = match arguments.take("rolesInfo") {
        Some(names) if whole(names) != Some(1) => {
            qualified_names(&call.database, "rolesInfo", "role", names, ErrorCode::BadValue)?
        }
        _ => {
            let with_built_in = arguments.flag("showBuiltinRoles")?;
            let built_in = ROLES
                .iter()
                .filter(|role| with_built_in && (role.is_of_database() || call.database == "admin"));
            let custom = details.custom.iter().filter(|role| role.database == call.database);
            built_in
                .map(|role| role.name)
                .chain(custom.map(|role| role.name.as_str()))
                .map(|name| (call.database.as_str(), name))
                .collect()
        }
    };
    let is_visible = |role: &GrantedRole| {
        own.contains(role) || call.may(Right::ViewRole, Resource::database(&role.database))
    };
    let mut shown = List::default();
    for role in names.into_iter().map(granted) {
        if Role::of(&role).is_some() || (details.custom.get(&role).is_some() && is_visible(&role)) {
            shown.push(details.role(role)?)?;
        }
    }
    Reply::new(doc! { "roles": shown.documents }, 0)
}

/// `connectionStatus`: who is logged in.
pub fn connection_status(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let identity = &call.caller.identity;
    let access = &call.context.access;
    let users =
        identity.login.iter().map(|login| doc! { "user": &login.name.name, "db": &login.name.database });
    let custom = identity.login.as_ref().and_then(|_| manage::custom_roles(access).ok()).unwrap_or_default();
    let roles = inherited(&custom, &access.roles(identity));
    let mut info = doc! { "authenticatedUsers": users.collect::<Vec<_>>(), "authenticatedUserRoles": show_roles(&roles) };
    if arguments.flag("showPrivileges")? {
        info.insert("authenticatedUserPrivileges", privileges(&custom, &roles)?);
    }
    Reply::new(doc! { "authInfo": info }, 0)
}

/// The documents of one reply.
#[derive(Default)]
struct List {
    documents: Vec<Document>,
    bytes: usize,
}

impl List {
    fn push(&mut self, document: Document) -> Result<(), DocumentError> {
        // With its type and its number.
        self.bytes += encode(&document)?.len() + 8;
        self.documents.push(document);
        let refusal =
            || DocumentError::bson_object_too_large("too many for one reply: name some, or add a 'filter'");
        (self.bytes < MAX_DOCUMENT_BYTES).then_some(()).ok_or_else(refusal)
    }
}

/// What is shown of each user or role.
struct Details {
    custom: CustomRoles,
    with_privileges: bool,
    with_restrictions: bool,
}

impl Details {
    async fn read(call: &Call, arguments: &mut Arguments<'_>) -> Result<Self, ServiceError> {
        let with_privileges = arguments.flag("showPrivileges")?;
        let with_restrictions = arguments.flag("showAuthenticationRestrictions")?;
        // Every member lists built-in roles, also without a leader.
        if call.spec.name == "usersInfo" {
            drop(call.begin_read().await?);
        }
        Ok(Self { custom: manage::custom_roles(&call.context.access)?, with_privileges, with_restrictions })
    }

    fn user(&self, user: &UserRecord) -> Result<Document, DocumentError> {
        let mut shown = show_user(user)?;
        let roles = inherited(&self.custom, &user.roles);
        let mechanisms = Mechanism::ALL
            .into_iter()
            .filter(|mechanism| mechanism.keys_of(user).is_some())
            .map(Mechanism::name);
        shown.insert(
            "mechanisms",
            mechanisms.chain((user.database == EXTERNAL).then_some("external")).collect::<Vec<_>>(),
        );
        if self.with_privileges || self.with_restrictions {
            shown.extend(doc! { "inheritedRoles": show_roles(&roles), "inheritedPrivileges": privileges(&self.custom, &roles)? });
            shown.insert("inheritedAuthenticationRestrictions", self.restrictions(&roles));
        }
        if self.with_restrictions {
            shown.insert(RESTRICTIONS, show_restrictions(&user.restrictions));
        }
        Ok(shown)
    }

    fn role(&self, role: GrantedRole) -> Result<Document, DocumentError> {
        let record = self.custom.get(&role);
        let all = inherited(&self.custom, std::slice::from_ref(&role));
        let (own, others) = all.split_at(1);
        let mut shown =
            record.map(|_| doc! { "_id": format!("{}.{}", role.database, role.role) }).unwrap_or_default();
        shown.extend(doc! {
            "role": role.role,
            "db": role.database,
            "isBuiltin": record.is_none(),
            "roles": show_roles(record.iter().flat_map(|record| &record.roles)),
            "inheritedRoles": show_roles(others),
        });
        if self.with_privileges {
            shown.extend(doc! { "privileges": privileges(&self.custom, own)?, "inheritedPrivileges": privileges(&self.custom, &all)? });
        }
        if self.with_restrictions {
            shown.extend(doc! { RESTRICTIONS: self.restrictions(own), "inheritedAuthenticationRestrictions": self.restrictions(&all) });
        }
        Ok(shown)
    }

    fn restrictions(&self, roles: &[GrantedRole]) -> Vec<Vec<Document>> {
        let of_each = roles
            .iter()
            .filter_map(|role| self.custom.get(role))
            .map(|role| show_restrictions(&role.restrictions));
        of_each.filter(|restrictions| !restrictions.is_empty()).collect()
    }
}

/// `roles`, and then those that they inherit, each once.
fn inherited(custom: &CustomRoles, roles: &[GrantedRole]) -> Vec<GrantedRole> {
    let mut seen = BTreeSet::new();
    custom.inherited(roles).filter(|role| seen.insert((&role.database, &role.role))).cloned().collect()
}

/// Those that `roles` have themselves, from which GUIs learn what to offer.
fn privileges(custom: &CustomRoles, roles: &[GrantedRole]) -> Result<Vec<Document>, DocumentError> {
    let mut privileges = Vec::new();
    for granted in roles {
        coffer_memory::check()?;
        privileges.extend(custom.get(granted).into_iter().flat_map(|role| role.privileges.clone()));
        let Some(role) = Role::of(granted) else { continue };
        privileges.extend(role.rights().map(|right| {
            let (right, collection) =
                if right == Right::ReadProfile { (Right::Find, PROFILE) } else { (right, "") };
            Privilege {
                kind: if right.is_of_database() { ResourceKind::Collection } else { ResourceKind::Cluster }
                    .into(),
                database: if role.is_of_database() { granted.database.clone() } else { String::new() },
                collection: collection.to_owned(),
                actions: right
                    .action()
                    .iter()
                    .chain(further_actions(right))
                    .map(|action| (*action).to_owned())
                    .collect(),
            }
        }));
    }
    privileges.retain(|privilege| !privilege.actions.is_empty());
    show_privileges(&add_privileges(privileges))
}

/// Names for what built-in roles allow, but no action of a custom role.
fn further_actions(right: Right) -> &'static [&'static str] {
    match right {
        Right::Find => &["killCursors"],
        Right::Operate => &["replSetConfigure", "replSetStateChange"],
        Right::OwnKey => &["manageCustomerKey"],
        Right::BackUp => &["takeBackup"],
        Right::ManageBackups => &["manageBackups"],
        Right::Audit => &["verifyAuditLog"],
        Right::Acknowledge => &["acknowledgeAlert"],
        _ => &[],
    }
}
