//! Finds members that have the same cluster id, but belong to different replica sets.

use std::collections::BTreeMap;

use coffer_client::{Admin, MemberReport};

use crate::help::pointer;
use crate::table::listed;

/// Whether the member at `endpoint` belongs to another founding than the real replica set, by its last status.
pub fn is_rival(admin: &Admin, endpoint: &str) -> bool {
    admin.founding(endpoint).is_some_and(|founding| !founding.prevails)
}

/// If members with one cluster id belong to several foundings, returns a message with a line for each founding.
pub fn conflict(admin: &Admin, reports: &[MemberReport]) -> Option<String> {
    if !reports.iter().any(|report| report.status.is_ok() && is_rival(admin, &report.endpoint)) {
        return None;
    }
    // The real replica set sorts first.
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for report in reports {
        if let Ok(status) = &report.status
            && let Some(founding) = admin.founding(&report.endpoint)
        {
            let group = groups.entry((!founding.prevails, founding.description, founding.id)).or_default();
            group.push(format!("member {} at {}", status.member_id, report.endpoint));
        }
    }
    let mut lines = vec![format!(
        "these members belong to different replica sets with the same id {}",
        pointer("CK0120")
    )];
    for ((is_other, description, _), members) in groups {
        let which = if is_other { "another replica set" } else { "the real replica set" };
        lines.push(format!("  {which}, {description}: {}", listed(&members)));
    }
    lines.push(
        "stop the members outside the real replica set: what clients write there is not in the real one"
            .to_owned(),
    );
    Some(lines.join("\n"))
}
