//! The rule that derives a tenant from the name of a new database. Pure code.

use coffer_document::validate_database_name;
use coffer_replica::Refusal;

use super::check::SHARED_DATABASES;

const PLACEHOLDER: &str = "{tenant}";

/// `PREFIX{tenant}SUFFIX`, optionally followed by `*`.
pub(super) struct Rule {
    prefix: String,
    suffix: String,
    /// Whether any text can follow the suffix.
    is_open: bool,
}

impl Rule {
    pub(super) fn parse(text: &str) -> Result<Self, Refusal> {
        let refuse = |why: &str| {
            Refusal::argument(format!("{why}: write a rule such as t_{PLACEHOLDER} or {PLACEHOLDER}_*"))
        };
        let stem = text.strip_suffix('*').unwrap_or(text);
        let (prefix, suffix) = stem
            .split_once(PLACEHOLDER)
            .ok_or_else(|| refuse("the rule lacks the place of the tenant's name"))?;
        let is_open = stem != text;
        if format!("{prefix}{suffix}").contains(['{', '}']) {
            return Err(refuse("the rule has more than one placeholder"));
        } else if is_open && suffix.is_empty() {
            return Err(refuse("the rule doesn't show where the tenant's name ends"));
        }
        validate_database_name(&format!("{prefix}x{suffix}"))
            .map_err(|error| Refusal::from(error).within(format_args!("the rule gives no valid names")))?;
        Ok(Self { prefix: prefix.to_ascii_lowercase(), suffix: suffix.to_ascii_lowercase(), is_open })
    }

    /// The name and the pattern of the tenant that `database` belongs to; `None` if the rule doesn't apply to it. The name is in lower
    /// case, and the pattern keeps the customer's spelling.
    pub(super) fn tenant_of(&self, database: &str) -> Option<(String, String)> {
        let Self { prefix, suffix, is_open } = self;
        let customer = self.customer_in(database)?;
        Some((
            customer.to_ascii_lowercase(),
            format!("{prefix}{customer}{suffix}{}", if *is_open { "*" } else { "" }),
        ))
    }

    /// How the `known` names spell the customer of `database`, if some have that customer, but none in the same case.
    pub(super) fn other_spelling<'a>(
        &self,
        database: &str,
        known: impl Iterator<Item = &'a str>,
    ) -> Option<&'a str> {
        let customer = self.customer_in(database)?;
        let spellings = known.filter_map(|name| self.customer_in(name));
        let spellings = Vec::from_iter(spellings.filter(|spelling| spelling.eq_ignore_ascii_case(customer)));
        spellings.first().copied().filter(|_| !spellings.contains(&customer))
    }

    /// The part of `database` that stands in the place of `{tenant}`.
    fn customer_in<'a>(&self, database: &'a str) -> Option<&'a str> {
        let Self { prefix, suffix, is_open } = self;
        let lower = database.to_ascii_lowercase();
        let rest = lower.strip_prefix(prefix).filter(|_| !SHARED_DATABASES.contains(&lower.as_str()))?;
        let name = if *is_open { rest.split_once(suffix)?.0 } else { rest.strip_suffix(suffix)? };
        database.get(prefix.len()..prefix.len() + name.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_gives_the_tenant_and_its_pattern() {
        for (rule, database, expected) in [
            ("t_{tenant}", "t_acme", Some(["acme", "t_acme"])),
            ("t_{tenant}", "T_Acme_EU", Some(["acme_eu", "t_Acme_EU"])),
            ("t_{tenant}", "shop", None),
            ("{tenant}_db", "acme_db_db", Some(["acme_db", "acme_db_db"])),
            ("{tenant}_*", "acme_eu_2", Some(["acme", "acme_*"])),
            ("{tenant}_*", "acme", None),
            ("{tenant}_*", "coffer_admin", None),
        ] {
            let found = Rule::parse(rule).unwrap().tenant_of(database).map(<[String; 2]>::from);
            assert_eq!(found, expected.map(|parts| parts.map(str::to_owned)), "{rule} {database}");
        }
    }

    #[test]
    fn a_customer_keeps_the_spellings_that_its_tenant_has() {
        let rule = Rule::parse("p{tenant}_*").unwrap();
        for (database, known, expected) in [
            ("pAcme_mail", &["pacme_shop"][..], Some("acme")),
            ("pacme_mail", &["pAcme_"], Some("Acme")),
            ("Pacme_Mail", &["pacme_shop"], None),
            ("pAcme_chat", &["pacme_shop", "pAcme_mail"], None),
            ("pAcme_mail", &["pglobex_shop", "other"], None),
        ] {
            assert_eq!(rule.other_spelling(database, known.iter().copied()), expected, "{database}");
        }
    }

    #[test]
    fn a_rule_that_is_ambiguous_or_gives_no_valid_name_is_refused() {
        for wrong in
            ["", "t_*", "{tenant}*", "{tenant}_{tenant}", "{customer}_{tenant}", "t.{tenant}", "*_{tenant}"]
        {
            assert!(Rule::parse(wrong).is_err(), "{wrong}");
        }
    }
}
