//! Users and roles as MongoDB's documents, in commands and in dumps.

use base64::prelude::{BASE64_STANDARD, Engine};
use bson::raw::RawBsonRef;
use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use bytes::Bytes;
use coffer_access::{EXTERNAL, Mechanism};
use coffer_document::{DocumentError, ErrorCode, decode_document};
use coffer_proto::internal::v1::{
    AddressRanges, GrantedRole, Privilege, ResourceKind, Restriction, RoleRecord, ScramKeys, UserRecord,
};
use coffer_replica::Refusal;

use crate::arguments::Arguments;
use crate::read::validate_names;

/// The most users, roles, actions or addresses in a list.
const MAX_NAMES: usize = 4096;

pub const RESTRICTIONS: &str = "authenticationRestrictions";

/// Databases and names of the users or roles in `argument`: one or an array, each `{<kind>: name, db}` or a name in
/// `database`. Anything else is refused with `code`.
pub fn qualified_names<'a>(
    database: &'a str,
    argument: &str,
    kind: &str,
    value: RawBsonRef<'a>,
    code: ErrorCode,
) -> Result<Vec<(&'a str, &'a str)>, Refusal> {
    let wrong = || {
        DocumentError::new(
            code,
            format!("'{argument}' must contain names, or documents with '{kind}' and 'db'"),
        )
    };
    list(argument, wrong, value, |value| match value {
        RawBsonRef::Document(fields) => Some((fields.get_str("db").ok()?, fields.get_str(kind).ok()?)),
        other => Some((database, other.as_str()?)),
    })
}

/// Takes a list of strings.
pub fn read_texts(arguments: &mut Arguments<'_>, field: &str) -> Result<Option<Vec<String>>, Refusal> {
    arguments
        .take(field)
        .map(|value| {
            list(
                field,
                || DocumentError::type_mismatch(format!("'{field}' must contain strings")),
                value,
                |one| one.as_str().map(str::to_owned),
            )
        })
        .transpose()
}

fn list<'a, T>(
    argument: &str,
    wrong: impl FnOnce() -> DocumentError,
    value: RawBsonRef<'a>,
    one: impl Fn(RawBsonRef<'a>) -> Option<T>,
) -> Result<Vec<T>, Refusal> {
    let entries: Option<Vec<_>> = match value {
        RawBsonRef::Array(all) => all.into_iter().take(MAX_NAMES + 1).map(|value| one(value.ok()?)).collect(),
        other => one(other).map(|entry| vec![entry]),
    };
    match entries {
        Some(entries) if entries.len() > MAX_NAMES => {
            Err(Refusal::argument(format!("'{argument}' can have {MAX_NAMES} entries")))
        }
        Some(entries) => Ok(entries),
        None => Err(wrong().into()),
    }
}

/// Checks the name of a database that has users or roles.
pub fn validate_database(database: &str) -> Result<(), DocumentError> {
    if database == EXTERNAL { Ok(()) } else { validate_names(database, None) }
}

/// Takes `roles`.
pub fn read_roles(
    arguments: &mut Arguments<'_>,
    database: &str,
) -> Result<Option<Vec<GrantedRole>>, Refusal> {
    let granted = |(database, role): (&str, &str)| {
        if coffer_access::scoped_tenant(database).is_none() {
            validate_names(database, None).map_err(|refusal| match database.contains('*') {
                true => Refusal::from(refusal)
                    .within(format_args!("for all databases of a tenant, write tenant/NAME")),
                false => refusal.into(),
            })?;
        }
        Ok(GrantedRole { role: role.to_owned(), database: database.to_owned() })
    };
    let read = |roles| {
        qualified_names(database, "roles", "role", roles, ErrorCode::BadValue)?
            .into_iter()
            .map(granted)
            .collect()
    };
    arguments.take("roles").map(read).transpose()
}

pub fn show_roles<'a>(roles: impl IntoIterator<Item = &'a GrantedRole>) -> Vec<Document> {
    roles.into_iter().map(|granted| doc! { "role": &granted.role, "db": &granted.database }).collect()
}

/// Takes `privileges`.
pub fn read_privileges(arguments: &mut Arguments<'_>) -> Result<Option<Vec<Privilege>>, Refusal> {
    arguments.documents("privileges")?.map(|all| all.iter().map(read_privilege).collect()).transpose()
}

fn read_privilege(privilege: &Bytes) -> Result<Privilege, Refusal> {
    let mut fields = Arguments::read("privileges", privilege)?;
    let resource = fields.document("resource")?;
    let actions = read_texts(&mut fields, "actions")?;
    let resource = fields.required("resource", resource)?;
    let actions = fields.required("actions", actions)?;
    fields.finish()?;
    if actions.is_empty() {
        return Err(Refusal::argument("the 'actions' of a privilege must not be empty"));
    }
    let mut parts = Arguments::read("privileges.resource", &resource)?;
    let names = (parts.text("db")?, parts.text("collection")?, parts.text("system_buckets")?);
    let (kind, database, collection) = match (names, parts.flag("cluster")?, parts.flag("anyResource")?) {
        ((Some(database), Some(name), None), false, false) => (ResourceKind::Collection, database, name),
        ((database, None, Some(name)), false, false) => {
            (ResourceKind::Buckets, database.unwrap_or_default(), name)
        }
        ((None, None, None), true, false) => (ResourceKind::Cluster, "", ""),
        ((None, None, None), false, true) => (ResourceKind::Any, "", ""),
        _ => {
            return Err(Refusal::argument(
                "a resource is {db, collection}, with \"\" for any, or {cluster: true} or {anyResource: true}",
            ));
        }
    };
    parts.finish()?;
    Ok(Privilege {
        kind: kind.into(),
        database: database.to_owned(),
        collection: collection.to_owned(),
        actions,
    })
}

pub fn show_privileges(privileges: &[Privilege]) -> Result<Vec<Document>, DocumentError> {
    let show = |privilege: &Privilege| {
        // Each is some times larger as a document.
        coffer_memory::check()?;
        let Privilege { database, collection, actions, .. } = privilege;
        let resource = match privilege.kind() {
            ResourceKind::Collection => doc! { "db": database, "collection": collection },
            ResourceKind::Buckets if database.is_empty() => doc! { "system_buckets": collection },
            ResourceKind::Buckets => doc! { "db": database, "system_buckets": collection },
            ResourceKind::Cluster => doc! { "cluster": true },
            ResourceKind::Any => doc! { "anyResource": true },
        };
        Ok(doc! { "resource": resource, "actions": actions })
    };
    privileges.iter().map(show).collect()
}

/// Takes [`RESTRICTIONS`].
pub fn read_restrictions(arguments: &mut Arguments<'_>) -> Result<Option<Vec<Restriction>>, Refusal> {
    let read = |restriction: &Bytes| {
        let mut fields = Arguments::read(RESTRICTIONS, restriction)?;
        let mut ranges =
            |field| read_texts(&mut fields, field).map(|list| list.map(|ranges| AddressRanges { ranges }));
        let restriction =
            Restriction { client_source: ranges("clientSource")?, server_address: ranges("serverAddress")? };
        fields.finish().map(|()| restriction)
    };
    arguments.documents(RESTRICTIONS)?.map(|all| all.iter().map(read).collect()).transpose()
}

pub fn show_restrictions(restrictions: &[Restriction]) -> Vec<Document> {
    let show = |one: &Restriction| {
        let lists = [("clientSource", &one.client_source), ("serverAddress", &one.server_address)];
        lists
            .into_iter()
            .filter_map(|(name, list)| Some((name.to_owned(), list.as_ref()?.ranges.clone().into())))
            .collect()
    };
    restrictions.iter().map(show).collect()
}

/// Takes `customData`.
pub fn read_custom_data(arguments: &mut Arguments<'_>) -> Result<Option<Bytes>, Refusal> {
    let data = arguments.document("customData")?;
    data.as_deref().map(decode_document).transpose()?;
    Ok(data.as_deref().map(Bytes::copy_from_slice))
}

/// A document of `admin.system.users`.
pub fn read_user(document: &Bytes) -> Result<UserRecord, Refusal> {
    let mut fields = Arguments::read("user", document)?;
    let (database, name) = read_name(&mut fields, "user")?;
    let credentials = fields.decoded("credentials")?.unwrap_or_default();
    let keys = |mechanism: Mechanism| {
        let keys = credentials.get_document(mechanism.name()).ok()?;
        // What is missing stays empty, and is refused with the user.
        let bytes = |field| {
            BASE64_STANDARD.decode(keys.get_str(field).unwrap_or_default()).unwrap_or_default().into()
        };
        let iterations = keys.get_i32("iterationCount").unwrap_or(0).cast_unsigned();
        Some(ScramKeys {
            salt: bytes("salt"),
            iterations,
            stored_key: bytes("storedKey"),
            server_key: bytes("serverKey"),
        })
    };
    Ok(UserRecord {
        format: 0,
        id: fields
            .take("userId")
            .and_then(RawBsonRef::as_binary)
            .map(|id| Bytes::copy_from_slice(id.bytes))
            .unwrap_or_default(),
        roles: read_roles(&mut fields, &database)?.unwrap_or_default(),
        scram: keys(Mechanism::Sha256),
        scram_sha1: keys(Mechanism::Sha1),
        custom_data: read_custom_data(&mut fields)?.unwrap_or_default(),
        is_custom_data_detached: false,
        restrictions: read_restrictions(&mut fields)?.unwrap_or_default(),
        database,
        name,
    })
}

/// What `usersInfo` and `admin.system.users` both show.
pub fn show_user(user: &UserRecord) -> Result<Document, DocumentError> {
    let mut shown = doc! {
        "_id": format!("{}.{}", user.database, user.name),
        "userId": Binary { subtype: BinarySubtype::Uuid, bytes: user.id.to_vec() },
        "user": &user.name,
        "db": &user.database,
        "roles": show_roles(&user.roles),
    };
    if !user.custom_data.is_empty() {
        shown.insert("customData", decode_document(&user.custom_data)?);
    }
    Ok(shown)
}

/// The reverse of [`read_user`].
pub fn dump_user(user: &UserRecord) -> Result<Document, DocumentError> {
    let mut credentials = if user.database == EXTERNAL {
        doc! { "external": true }
    } else {
        doc! {}
    };
    for mechanism in Mechanism::ALL {
        let Some(keys) = mechanism.keys_of(user) else { continue };
        let [salt, stored, server] =
            [&keys.salt, &keys.stored_key, &keys.server_key].map(|bytes| BASE64_STANDARD.encode(bytes));
        let keys = doc! { "iterationCount": keys.iterations.cast_signed(), "salt": salt, "storedKey": stored, "serverKey": server };
        credentials.insert(mechanism.name(), keys);
    }
    let mut shown = show_user(user)?;
    shown.insert("credentials", credentials);
    Ok(with_restrictions(shown, &user.restrictions))
}

/// A document of `admin.system.roles`.
pub fn read_role(document: &Bytes) -> Result<RoleRecord, Refusal> {
    let mut fields = Arguments::read("role", document)?;
    let (database, name) = read_name(&mut fields, "role")?;
    Ok(RoleRecord {
        format: 0,
        privileges: read_privileges(&mut fields)?.unwrap_or_default(),
        detached_databases: Vec::new(),
        roles: read_roles(&mut fields, &database)?.unwrap_or_default(),
        restrictions: read_restrictions(&mut fields)?.unwrap_or_default(),
        database,
        name,
    })
}

/// The reverse of [`read_role`].
pub fn dump_role(role: &RoleRecord) -> Result<Document, DocumentError> {
    let shown = doc! {
        "_id": format!("{}.{}", role.database, role.name),
        "role": &role.name,
        "db": &role.database,
        "privileges": show_privileges(&role.privileges)?,
        "roles": show_roles(&role.roles),
    };
    Ok(with_restrictions(shown, &role.restrictions))
}

fn with_restrictions(mut shown: Document, restrictions: &[Restriction]) -> Document {
    if !restrictions.is_empty() {
        shown.insert(RESTRICTIONS, show_restrictions(restrictions));
    }
    shown
}

fn read_name(fields: &mut Arguments<'_>, kind: &str) -> Result<(String, String), Refusal> {
    let database = fields.text("db")?;
    let name = fields.text(kind)?;
    let database = fields.required("db", database)?;
    let name = fields.required(kind, name)?;
    validate_database(database)?;
    Ok((database.to_owned(), name.to_owned()))
}
