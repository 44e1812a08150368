//! Checks that the database of a customer doesn't fall to the tenant of another customer.
//!
//! A *customer* is a value of the split's field. The target assigns databases to tenants by patterns, and a pattern such as
//! `t_acme_*` also matches the database of the customer `acme_labs`. Acme's login and key would then cover that customer.

use bson::{Document, doc};
use coffer_document::ErrorCode;

use super::Router;
use crate::check::{Remark, Verdict, blocks};
use crate::error::unless;
use crate::tenant_keys::lacks_right;
use crate::{Error, Server};

/// The tenant of the target that has a database, or that will get the database when it is created.
struct Owner {
    tenant: String,
    /// The tenant's pattern that matches the database.
    pattern: String,
}

impl Owner {
    /// Reads the reply to `dbStats`.
    fn of(stats: &Document) -> Option<Self> {
        let found = stats.get_document("tenantMatch").ok()?;
        let pattern = found.get_str("pattern").ok()?.to_owned();
        Some(Self { tenant: found.get_str("name").ok()?.to_owned(), pattern })
    }
}

impl Router {
    /// Asks the target whose tenant `database` is or will be. The remark blocks if that tenant may be another customer's.
    pub(super) async fn check_owner(&self, target: &Server, database: &str) -> Result<Remark, Error> {
        if !target.is_coffer {
            return Ok(None);
        }
        Ok(match unless(&[ErrorCode::Unauthorized], target.run(database, doc! { "dbStats": 1 }).await)? {
            Some(stats) => Owner::of(&stats).and_then(|owner| self.judge(database, &owner)),
            None => blocks(lacks_right("the target")),
        })
    }

    /// A pattern is meant for a customer only if it spells out the customer's whole name. A tenant can have another name than
    /// its customer, such as a company's name for a number, but the operator is shown that.
    fn judge(&self, database: &str, Owner { tenant, pattern }: &Owner) -> Remark {
        let customer = self.template.locate_name(database).filter(|_| database != self.shared);
        if let Some((stem, name)) = pattern.strip_suffix('*').zip(customer.as_ref())
            && stem.len() < name.end
        {
            return blocks(format!(
                "the pattern {stem}* would give it to the tenant {tenant}, whose login and key may be another customer's: \
                 narrow that pattern with `coffer tenant set` or `coffer tenant rule`, or choose another --into"
            ));
        }
        let is_own = customer.is_some_and(|name| database[name] == *tenant);
        (!is_own).then(|| (Verdict::Changes, format!("it belongs to the tenant {tenant}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::SetName;
    use crate::{Selection, Split};

    #[test]
    fn a_pattern_must_spell_out_the_whole_name_of_the_customer() {
        use Verdict::{Blocks, Changes};
        for (into, database, tenant, pattern, expected) in [
            ("t_{tenant}", "t_acme", "acme", "t_acme", None),
            ("t_{tenant}", "t_acme", "acme", "t_acme*", None),
            ("{tenant}_app", "acme_app", "acme", "acme_*", None),
            ("t_{tenant}", "t_acme_labs", "acme", "t_acme_*", Some(Blocks)),
            ("t_{tenant}", "t_acme2", "acme", "t_acme*", Some(Blocks)),
            // The sign-up rule `{tenant}_*` makes one tenant of all customers.
            ("t_{tenant}", "t_acme", "t", "t_*", Some(Blocks)),
            ("t_{tenant}", "t_42", "globex", "t_42", Some(Changes)),
            ("t_{tenant}", "shared", "acme", "sh*", Some(Changes)),
        ] {
            let split = Split { field: "id".to_owned(), into: into.to_owned(), tenants: [].into() };
            let selection =
                Selection { include: vec!["shared".to_owned()], split: Some(split), ..Selection::default() };
            let router = Router::new(&selection, &SetName::default(), None, &[]).unwrap().unwrap();
            let owner = Owner { tenant: tenant.to_owned(), pattern: pattern.to_owned() };
            let verdict = router.judge(database, &owner).map(|(verdict, _)| verdict);
            assert_eq!(verdict, expected, "{database} under {pattern:?}");
        }
    }
}
