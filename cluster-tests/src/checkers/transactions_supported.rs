//! Members of one version never claim that another is too old for transactions.

use super::operation::Operation;
use super::verdict::MAX_VIOLATIONS;
use super::{Checker, Verdict, Violation};
use crate::history::History;
use crate::workloads::UNSUPPORTED;

/// No operation is refused as [`UNSUPPORTED`]. For checkers of isolation, any refusal is correct.
#[derive(Clone, Copy, Debug, Default)]
pub struct TransactionsSupported;

impl Checker for TransactionsSupported {
    fn name(&self) -> &'static str {
        "transactions-supported"
    }

    fn what(&self) -> &'static str {
        "whoever leads and whoever is down, no transaction is refused with 115, for an older member"
    }

    fn source(&self) -> &'static str {
        "docs/transactions.md: errors"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let refused = operations.iter().filter(|operation| operation.refused_as(UNSUPPORTED));
        let what = "a transaction was refused with 115, although all members have one version";
        let violations =
            refused.take(MAX_VIOLATIONS).map(|operation| Violation::at(what, operation.events()));
        Verdict::from_violations(violations.collect(), operations.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::Script;
    use super::*;
    use crate::history::Value;

    #[test]
    fn only_a_refusal_for_the_version_is_found() {
        let refused = |why| Script::default().invoke(0, "txn", Value::Nil).fail(0, why);
        refused("aborted").holds(&TransactionsSupported);
        refused(UNSUPPORTED).violates(&TransactionsSupported, "refused with 115", &[0, 1]);
    }
}
