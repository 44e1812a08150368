//! Keeps a tenant's data under the tenant's key when the data moves between two replica sets of Coffer.
//!
//! Invariant: nothing is copied from under a customer key to a place in Coffer that the customer can't lock. A side that doesn't
//! say which key a database has is an obstacle.

use std::collections::BTreeSet;

use bson::{Document, doc};
use coffer_document::ErrorCode;

use crate::check::{Remark, Verdict, blocks};
use crate::error::unless;
use crate::{Error, Migration, Server};

/// How `dbStats` names a key that the replica set manages.
const MANAGED_KEY: &str = "managed";

/// The key that a database has, or that the database will get when it is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    /// The server is not Coffer, and has no tenants.
    OtherProduct,
    /// The login may not run `dbStats`.
    Unknown,
    /// The database is no tenant's.
    NoTenant,
    /// The database's tenant has a managed key, or no key yet.
    NoCustomerKey { tenant: String },
    /// The database's tenant has the customer key with this name.
    CustomerKey(String),
}

impl Protection {
    /// Reads the reply to `dbStats`.
    fn of(stats: &Document) -> Result<Self, Error> {
        // A tenant that the sign-up rule will create has only `tenantMatch`, and gets a managed key.
        let Ok(tenant) = stats.get_document("tenant").or_else(|_| stats.get_document("tenantMatch")) else {
            return Ok(Self::NoTenant);
        };
        Ok(match tenant.get_str("key").unwrap_or_default() {
            "" | MANAGED_KEY => Self::NoCustomerKey { tenant: tenant.get_str("name")?.to_owned() },
            key => Self::CustomerKey(key.to_owned()),
        })
    }

    /// Whether the key in the target matters for a database of the source with this protection.
    fn is_at_stake(&self) -> bool {
        !matches!(self, Self::OtherProduct | Self::NoTenant)
    }

    /// Judges the move of a database with this protection to a database with the protection `target`.
    fn judge(&self, target: &Self) -> Remark {
        let changes = |why: String| Some((Verdict::Changes, why));
        match (self, target) {
            (Self::OtherProduct | Self::NoTenant, _) => None,
            (_, Self::OtherProduct) if *self == Self::Unknown => {
                changes("it may be a tenant's, and the copy is not under that tenant's key".to_owned())
            }
            (_, Self::OtherProduct) => {
                changes("it is a tenant's, and the copy is not under that tenant's key".to_owned())
            }
            (Self::Unknown, _) => blocks(lacks_right("the source")),
            (_, Self::Unknown) => blocks(lacks_right("the target")),
            _ if self == target => None,
            (Self::CustomerKey(key), Self::NoTenant) => blocks(format!(
                "it is a tenant's: create that tenant in the target first, with the key {key}"
            )),
            (Self::CustomerKey(key), _) => blocks(format!(
                "it is under the customer key {key}, but would get another key in the target: first give its own \
                 tenant there that key, with `coffer tenant create` or `coffer tenant set-key`"
            )),
            (Self::NoCustomerKey { tenant }, Self::NoTenant) => {
                blocks(format!("it belongs to the tenant {tenant}: create that tenant in the target first"))
            }
            (Self::NoCustomerKey { tenant }, Self::NoCustomerKey { tenant: other }) => {
                changes(format!("it moves from the tenant {tenant} to the tenant {other}"))
            }
            (Self::NoCustomerKey { .. }, Self::CustomerKey(key)) => {
                changes(format!("it comes under the customer key {key}"))
            }
        }
    }

    /// Judges a split of a shared database with this protection into `database` of the `target`. The tenants of a split have
    /// keys of their own, so any customer key may take the place of the shared database's customer key.
    pub(crate) async fn judge_split(&self, target: &Server, database: &str) -> Result<Remark, Error> {
        if !matches!(self, Self::CustomerKey(_) | Self::Unknown) {
            return Ok(None);
        }
        Ok(match (self, target.protection(database).await?) {
            (Self::CustomerKey(_), Self::CustomerKey(_)) => None,
            (Self::CustomerKey(key), Self::NoTenant | Self::NoCustomerKey { .. }) => blocks(format!(
                "its documents are under the customer key {key}: first give it a tenant with that key, or with the key \
                 of its own customer"
            )),
            (_, place) => self.judge(&place),
        })
    }
}

/// The obstacle that the login of `side` may not run `dbStats`.
pub(crate) fn lacks_right(side: &str) -> String {
    format!(
        "the login of {side} may not run dbStats, which shows the database's tenant and key: grant it the role read there, \
         or readAnyDatabase"
    )
}

impl Server {
    /// Asks which key `database` has or will get.
    pub(crate) async fn protection(&self, database: &str) -> Result<Protection, Error> {
        if !self.is_coffer {
            return Ok(Protection::OtherProduct);
        }
        let stats = unless(&[ErrorCode::Unauthorized], self.run(database, doc! { "dbStats": 1 }).await)?;
        stats.as_ref().map_or(Ok(Protection::Unknown), Protection::of)
    }
}

/// What becomes of the key of `database` when the database is copied. `None` if the key stays, or the database is no tenant's.
pub(crate) async fn check(source: &Server, target: &Server, database: &str) -> Result<Remark, Error> {
    let protection = source.protection(database).await?;
    if !protection.is_at_stake() {
        return Ok(None);
    }
    Ok(protection.judge(&target.protection(database).await?))
}

impl Migration {
    /// Refuses to go on if one of these `databases` would lose its tenant's key. Databases and tenants can appear, and keys can
    /// change, after the migration has begun. A split checks each of its places when it opens the place.
    pub(crate) async fn require_tenant_keys(&self, databases: BTreeSet<&str>) -> Result<(), Error> {
        for database in databases.into_iter().filter(|_| self.router.is_none()) {
            if let Some((Verdict::Blocks, why)) = check(&self.source, &self.target, database).await? {
                return Err(Error::Refused(format!("database {database}: {why}")));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Protection::{NoTenant, OtherProduct, Unknown};
    use super::Verdict::{Blocks, Changes};
    use super::*;

    #[test]
    fn a_database_leaves_its_customer_key_for_no_other_key_in_coffer() {
        let tenant =
            |name: &str, key: &str| Protection::of(&doc! { "tenant": { "name": name, "key": key } }).unwrap();
        let own = tenant("acme", "arn:one");
        let managed = tenant("acme", "managed");
        assert_eq!(Protection::of(&doc! { "db": "shop" }).unwrap(), NoTenant);
        assert_eq!(Protection::of(&doc! { "tenantMatch": { "name": "acme" } }).unwrap(), managed);
        for (source, target, expected) in [
            (&own, &own, None),
            (&own, &managed, Some(Blocks)),
            (&own, &tenant("acme", ""), Some(Blocks)),
            (&own, &tenant("globex", "arn:two"), Some(Blocks)),
            (&own, &NoTenant, Some(Blocks)),
            (&own, &Unknown, Some(Blocks)),
            (&own, &OtherProduct, Some(Changes)),
            (&Unknown, &NoTenant, Some(Blocks)),
            (&Unknown, &Unknown, Some(Blocks)),
            (&Unknown, &OtherProduct, Some(Changes)),
            (&managed, &managed, None),
            (&managed, &own, Some(Changes)),
            (&managed, &tenant("globex", "managed"), Some(Changes)),
            (&managed, &NoTenant, Some(Blocks)),
            (&NoTenant, &managed, None),
            (&OtherProduct, &Unknown, None),
        ] {
            let verdict = source.judge(target).map(|(verdict, _)| verdict);
            assert_eq!(verdict, expected, "{source:?} to {target:?}");
        }
    }
}
