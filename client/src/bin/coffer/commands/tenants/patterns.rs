//! Asks for confirmation before new patterns of a tenant have effects that can't be undone.

use serde_json::json;

use crate::args::Conversion;
use crate::commands::Context;
use crate::confirm::confirm;
use crate::failure::Failure;

/// Confirms the change from the `present` patterns to the `new` ones, or only describes the change in a dry run. Returns whether
/// to go on.
pub(super) async fn approve(
    cx: &mut Context,
    present: &[String],
    new: &[String],
    conversion: &Conversion,
) -> Result<bool, Failure> {
    let converted = cx.client.tenants().match_databases(new).await?;
    let leaving = leaving(present, new);
    if conversion.dry_run {
        let mut lines = vec![if converted.is_empty() {
            "no database would be converted".to_owned()
        } else {
            format!("would convert: {}", converted.join(", "))
        }];
        lines.extend(loss_of_users(&leaving).map(|loss| format!("would {loss}")));
        cx.output.print(lines.join("\n"), &json!({ "databases": converted, "leaving_patterns": leaving }))?;
        return Ok(false);
    }
    if let Some(action) = lasting_effects(&converted, &leaving) {
        confirm(&action, conversion.yes)?;
    }
    Ok(true)
}

/// The `present` patterns that match a name which none of the `new` patterns matches.
fn leaving<'a>(present: &'a [String], new: &[String]) -> Vec<&'a str> {
    let is_covered = |pattern: &str| {
        let pattern = pattern.to_lowercase();
        new.iter().map(|new| new.trim().to_lowercase()).any(|new| match new.strip_suffix('*') {
            Some(prefix) => pattern.starts_with(prefix),
            None => pattern == new,
        })
    };
    present.iter().map(String::as_str).filter(|pattern| !is_covered(pattern)).collect()
}

/// Describes what can't be undone about a change of patterns. `None` if there is nothing of that kind.
fn lasting_effects(converted: &[String], leaving: &[&str]) -> Option<String> {
    let conversion = (!converted.is_empty())
        .then(|| format!("put these databases under the tenant's key, for good: {}", converted.join(", ")));
    let effects: Vec<String> = conversion.into_iter().chain(loss_of_users(leaving)).collect();
    (!effects.is_empty()).then(|| effects.join("; and "))
}

fn loss_of_users(leaving: &[&str]) -> Option<String> {
    (!leaving.is_empty()).then(|| {
        format!("drop the tenant's users and rights under names that leave it ({})", leaving.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_and_names_that_leave_need_a_confirmation() {
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (present, new, expected) in [
            ("", "acme", ""),
            ("acme acme_*", "ACME*", ""),
            ("acme acme_*", "acme_*", "acme"),
            ("acme_*", "acme_ acme_shop*", "acme_*"),
        ] {
            assert_eq!(leaving(&list(present), &list(new)).join(" "), expected, "{present} to {new}");
        }
        assert_eq!(lasting_effects(&[], &[]), None);
        let both = lasting_effects(&list("shop bank"), &["old_*"]).unwrap();
        assert!(both.contains("for good: shop, bank; and drop") && both.ends_with("(old_*)"), "{both}");
    }
}
