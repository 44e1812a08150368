//! Checks that transfers are linearizable: every balance results from transfers that each take effect once, at one
//! moment.

mod bank;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bank::{Balances, Effect, SIZE, Transfer};
use search::{BankOperation, Search, SearchResult, Stuck};

use super::accounts::{balances, bank_of_account, bank_of_read, check};
use super::operation::{Operation, evidence};
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};
use crate::workloads::transfers::{ACCOUNTS, INITIAL};

/// Checks each bank of the workload `transfers` separately: there must be one order of `transfer` and `read` that
/// respects real time, in which each transfer finds enough money (one rejected as `insufficient` doesn't), and each
/// read returns the balances of that moment.
///
/// This also finds transfers that took effect twice, late, partly or not at all, which don't change the total.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinearizableAccounts;

/// Steps of the search per bank. A bank is used for some hundred operations, few of which are uncertain: that takes
/// some thousand steps, and this limit some seconds.
const MOST_STEPS: usize = 20_000_000;

impl Checker for LinearizableAccounts {
    fn name(&self) -> &'static str {
        "linearizable-accounts"
    }

    fn what(&self) -> &'static str {
        "each balance results from the transfers before it, each of which takes effect once, atomically"
    }

    fn source(&self) -> &'static str {
        "Herlihy & Wing 1990; decided as in Wing & Gong 1993 and Lowe 2017 (Testing for linearizability)"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut banks: BTreeMap<i64, Vec<BankOperation>> = BTreeMap::new();
        for (source, operation) in operations.iter().enumerate() {
            match effect(operation) {
                Ok(Some((bank, effect))) => {
                    let invoked = operation.invoked();
                    let returned = operation.returned();
                    let own = BankOperation { invoked, returned, effect, source };
                    banks.entry(bank).or_default().push(own);
                }
                Ok(None) => {}
                Err(why) => return Verdict::Undecided(why),
            }
        }
        let mut violations = Vec::new();
        let mut undecided = Vec::new();
        let mut looked_at = 0;
        for (bank, own) in banks {
            looked_at += own.len() as u64;
            match Search::new(own, [INITIAL; SIZE]).run(MOST_STEPS) {
                SearchResult::Linearizable => {}
                SearchResult::Stuck(stuck) if room(&violations) => {
                    violations.push(describe(bank, &operations, &stuck));
                }
                SearchResult::Stuck(_) => {}
                SearchResult::GaveUp => {
                    undecided.push(format!("bank {bank}: no result after {MOST_STEPS} search steps"));
                }
            }
        }
        if violations.is_empty() && !undecided.is_empty() {
            return Verdict::Undecided(undecided.join("; "));
        }
        Verdict::from_violations(violations, looked_at)
    }
}

/// What an operation did or may have done, and to which bank. `None` if it did nothing, or returned unknown accounts,
/// which [`super::ConstantTotal`] checks.
fn effect(operation: &Operation<'_>) -> Result<Option<(i64, Effect)>, String> {
    check(operation)?;
    if operation.function() == "read" {
        let Some(Value::Map(_)) = operation.result() else { return Ok(None) };
        let bank = bank_of_read(operation);
        let mut seen: [Option<i64>; SIZE] = [None; SIZE];
        for (account, balance) in balances(operation) {
            let place = usize::try_from(account - bank * ACCOUNTS).ok();
            match place.and_then(|place| seen.get_mut(place)) {
                Some(slot) => *slot = Some(balance),
                None => return Ok(None),
            }
        }
        let whole = seen.iter().all(Option::is_some);
        return Ok(whole.then(|| (bank, Effect::Read(seen.map(Option::unwrap_or_default)))));
    }
    let Some((bank, transfer)) = transfer(operation) else {
        return Err(format!("event {} is not a transfer between accounts of one bank", operation.invoked()));
    };
    Ok(if operation.refused_as("insufficient") {
        Some((bank, Effect::Uncovered(transfer)))
    } else {
        operation.may_have_happened().then_some((bank, Effect::Moved(transfer)))
    })
}

fn transfer(operation: &Operation<'_>) -> Option<(i64, Transfer)> {
    let Value::Map(entries) = operation.argument() else { return None };
    let field = |name: &str| {
        let own = entries.iter().find(|(key, _)| matches!(key, Value::Keyword(word) if word == name));
        own.and_then(|(_, value)| value.as_int())
    };
    let from = field("from")?;
    let to = field("to")?;
    let amount = field("amount")?;
    let bank = bank_of_account(from);
    let place = |account: i64| usize::try_from(account.rem_euclid(ACCOUNTS)).ok();
    (bank == bank_of_account(to)).then_some((bank, Transfer { from: place(from)?, to: place(to)?, amount }))
}

/// A violation with its evidence: the operation that fits nowhere, and the transfer that explains it, if there is one.
fn describe(bank: i64, operations: &[Operation<'_>], stuck: &Stuck) -> Violation {
    let blocked = &operations[stuck.blocked];
    let account = |place: usize| bank * ACCOUNTS + i64::try_from(place).unwrap_or_default();
    let mut shown = vec![blocked];
    let mut hint = String::new();
    let what = match effect(blocked) {
        Ok(Some((_, Effect::Read(seen)))) => {
            let differs = (0..SIZE).filter(|place| seen[*place] != stuck.balances[*place]);
            let differs: Vec<String> = differs
                .map(|place| {
                    format!(
                        "account {} at {} instead of {}",
                        account(place),
                        seen[place],
                        stuck.balances[place]
                    )
                })
                .collect();
            if let Some((cause, how)) = cause(bank, operations, &stuck.balances, &seen) {
                hint = format!(", as if the transfer at event {} had taken effect {how}", cause.invoked());
                shown.push(cause);
            }
            format!("a read returned {}", differs.join(", "))
        }
        Ok(Some((_, Effect::Moved(Transfer { from, amount, .. })))) => {
            let holds = stuck.balances[from];
            let from = account(from);
            format!("a transfer of {amount} from account {from} was acknowledged, but it had only {holds}")
        }
        Ok(Some((_, Effect::Uncovered(Transfer { from, amount, .. })))) => {
            let holds = stuck.balances[from];
            let from = account(from);
            format!("a transfer of {amount} from account {from} was refused, but it had {holds}")
        }
        Ok(None) | Err(_) => "an operation fits nowhere".to_owned(),
    };
    let what = format!("bank {bank}: {what}{hint}; {} operations before it have an order", stuck.placed);
    Violation::at(what, evidence(shown))
}

/// The transfer whose effect is missing or doubled in the observed balances.
fn cause<'a>(
    bank: i64,
    operations: &'a [Operation<'a>],
    due: &Balances,
    seen: &Balances,
) -> Option<(&'a Operation<'a>, &'static str)> {
    operations.iter().filter(|operation| operation.function() == "transfer").find_map(|operation| {
        let (_, transfer) = transfer(operation).filter(|(own, _)| *own == bank)?;
        if transfer.undone(*due) == *seen {
            return Some((operation, "too late or never"));
        }
        (transfer.applied(*due) == *seen).then_some((operation, "once too often or too early"))
    })
}
