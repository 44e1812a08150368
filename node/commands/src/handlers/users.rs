//! The commands that change users and custom roles.

use bson::doc;
use coffer_access::login::mechanisms;
use coffer_access::manage::{Change, RoleChange, RoleFields, UserChange, UserFields};
use coffer_access::{Mechanism, UserName};
use coffer_replica::{Refusal, ServiceError};
use zeroize::Zeroizing;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::reply::{Reply, count};
use crate::user_documents::{
    read_custom_data, read_privileges, read_restrictions, read_roles, read_texts, validate_database,
};

/// Changes those of the command's database.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    validate_database(&call.database)?;
    let change = match call.spec.name {
        "dropAllUsersFromDatabase" => Change::DropUsers(call.database.clone()),
        "dropAllRolesFromDatabase" => Change::DropRoles(call.database.clone()),
        command => {
            let name = arguments.text(command)?;
            let name = UserName::new(&call.database, arguments.required(command, name)?);
            match command.ends_with("User") {
                true => Change::User(name, read_user_change(call, arguments)?),
                false => Change::Role(name, read_role_change(call, arguments)?),
            }
        }
    };
    let dropped = call.change_users(change).await?;
    Reply::new(
        if call.spec.name.starts_with("dropAll") {
            doc! { "n": count(dropped as u64) }
        } else {
            doc! {}
        },
        0,
    )
}

fn read_user_change(call: &Call, mut arguments: Arguments<'_>) -> Result<UserChange, Refusal> {
    let fields = UserFields {
        roles: read_roles(&mut arguments, &call.database)?,
        mechanisms: read_mechanisms(call, &mut arguments)?,
        password: arguments.text("pwd")?.map(|password| Zeroizing::new(password.to_owned())),
        is_digested: arguments.optional_flag("digestPassword")? == Some(false),
        custom_data: read_custom_data(&mut arguments)?,
        restrictions: read_restrictions(&mut arguments)?,
    };
    if fields.is_digested && fields.mechanisms.as_deref() != Some(&[Mechanism::Sha1]) {
        return Err(Refusal::argument("SCRAM-SHA-256 needs a password that the server digests"));
    }
    match (call.spec.name, fields) {
        ("dropUser", _) => Ok(UserChange::Drop),
        (
            "updateUser",
            UserFields {
                roles: None,
                password: None,
                custom_data: None,
                restrictions: None,
                mechanisms: None,
                ..
            },
        ) => Err(Refusal::argument(
            "specify at least one of 'pwd', 'roles', 'customData', 'mechanisms' and 'authenticationRestrictions'",
        )),
        ("updateUser", fields) => Ok(UserChange::Update(fields)),
        ("createUser", fields) if fields.roles.is_some() => Ok(UserChange::Create(fields)),
        ("grantRolesToUser", fields) => arguments.required("roles", fields.roles).map(UserChange::Grant),
        (_, fields) => arguments.required("roles", fields.roles).map(UserChange::Revoke),
    }
}

/// Those that are named and switched on.
fn read_mechanisms(call: &Call, arguments: &mut Arguments<'_>) -> Result<Option<Vec<Mechanism>>, Refusal> {
    let Some(names) = read_texts(arguments, "mechanisms")? else { return Ok(None) };
    let mut wanted = mechanisms(&call.context.access).to_vec();
    wanted.retain(|mechanism| names.iter().any(|name| name == mechanism.name()));
    if wanted.is_empty() {
        return Err(Refusal::argument(
            "'mechanisms' must contain SCRAM-SHA-256, or SCRAM-SHA-1 where identity.scram_sha1 is set",
        ));
    }
    Ok(Some(wanted))
}

fn read_role_change(call: &Call, mut arguments: Arguments<'_>) -> Result<RoleChange, Refusal> {
    let fields = RoleFields {
        privileges: read_privileges(&mut arguments)?,
        roles: read_roles(&mut arguments, &call.database)?,
        restrictions: read_restrictions(&mut arguments)?,
    };
    let privileges = fields.privileges.as_ref().map(Vec::len);
    let roles = fields.roles.as_ref().map(Vec::len);
    match call.spec.name {
        "dropRole" => Ok(RoleChange::Drop),
        "createRole" => {
            arguments.required("privileges", privileges)?;
            arguments.required("roles", roles).map(|_| RoleChange::Create(fields))
        }
        "updateRole" if privileges.or(roles).is_none() && fields.restrictions.is_none() => {
            Err(Refusal::argument(
                "specify at least one of 'privileges', 'roles' and 'authenticationRestrictions'",
            ))
        }
        "updateRole" => Ok(RoleChange::Update(fields)),
        command => {
            let field = if command.contains("Privileges") { "privileges" } else { "roles" };
            match arguments.required(field, privileges.or(roles))? {
                0 => Err(Refusal::argument(format!("'{field}' must not be empty"))),
                _ if command.starts_with("grant") => Ok(RoleChange::Grant(fields)),
                _ => Ok(RoleChange::Revoke(fields)),
            }
        }
    }
}
