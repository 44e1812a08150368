//! A term has at most one leader.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, bail};

use crate::member::Member;
use crate::report::Leadership;

/// The log message of a member that becomes the leader.
const LEADS: &str = "this member leads";

/// The leaders according to the members' own logs, which include those that no observer noticed. Times are 0.
///
/// # Errors
/// If a log can't be read.
pub fn leaders_in_logs<'a>(members: impl IntoIterator<Item = &'a Member>) -> anyhow::Result<Vec<Leadership>> {
    let mut led = Vec::new();
    for member in members {
        for log in member.own_logs() {
            let text = fs::read(log).with_context(|| format!("reading {}", log.display()))?;
            let terms = String::from_utf8_lossy(&text).lines().filter_map(term_of).collect::<Vec<_>>();
            let id = member.id();
            led.extend(terms.into_iter().map(|term| Leadership { member: id, term, from: 0, to: 0 }));
        }
    }
    Ok(led)
}

/// The term of a line with that message.
fn term_of(line: &str) -> Option<u64> {
    // Most lines are not parsed.
    if !line.contains(LEADS) {
        return None;
    }
    let line: serde_json::Value = serde_json::from_str(line).ok()?;
    let fields = line.get("fields")?;
    if fields.get("message")?.as_str()? == LEADS { fields.get("term")?.as_u64() } else { None }
}

/// Checks the leaders seen by any number of observers, and returns the number of terms.
///
/// # Errors
/// The first term with two leaders.
pub fn leader_per_term(seen: &[Leadership]) -> anyhow::Result<u64> {
    let mut leaders: BTreeMap<u64, u64> = BTreeMap::new();
    for leader in seen {
        let first = *leaders.entry(leader.term).or_insert(leader.member);
        if first != leader.member {
            bail!("members {first} and {} were both leaders in term {}", leader.member, leader.term);
        }
    }
    Ok(leaders.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_log_tells_the_term() {
        let line = |message: &str| {
            format!("{{\"level\":\"INFO\",\"fields\":{{\"message\":\"{message}\",\"term\":7}}}}")
        };
        assert_eq!(term_of(&line("this member leads")), Some(7));
        assert_eq!(term_of(&line("this member stopped leading")), None);
        assert_eq!(term_of("this member leads"), None);
    }

    #[test]
    fn two_leaders_of_one_term_are_found() {
        let led = |member, term| Leadership { member, term, from: 0, to: 1 };
        let mut seen = vec![led(1, 1), led(2, 2), led(1, 3), led(1, 3)];
        assert_eq!(leader_per_term(&seen).unwrap(), 3);
        seen.push(led(3, 2));
        let error = leader_per_term(&seen).unwrap_err().to_string();
        assert_eq!(error, "members 2 and 3 were both leaders in term 2");
    }
}
