//! A backup policy as Atlas's list of items.

use coffer_client::backups::BackupPolicy;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problem::{Problem, Result, within};

const HOUR: u64 = super::HOUR.unsigned_abs();
const DAY: u64 = super::DAY.unsigned_abs();
/// One for each day of a week and of a month, and some more.
const MAX_ITEMS: usize = 64;

/// A schedule in the words of the client that set it. Terraform reports any others as a change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WrittenSchedule {
    pub items: Vec<PolicyItem>,
    pub hour: Option<u8>,
    pub minute: Option<u8>,
}

impl WrittenSchedule {
    /// Its own items, unless the cluster's policy was changed in another way since.
    pub fn items_for(&self, current: &BackupPolicy) -> Vec<PolicyItem> {
        let times = |of: &BackupPolicy| {
            [of.every_seconds(), of.keep_seconds(), of.keep_weekly_seconds(), of.keep_monthly_seconds()]
        };
        if policy(&self.items).is_ok_and(|written| times(&written) == times(current)) {
            self.items.clone()
        } else {
            items(current)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PolicyItem {
    frequency_type: Frequency,
    /// Hours or days between backups. Weekly and monthly backups are the first of their period, whatever this says.
    frequency_interval: u16,
    retention_unit: RetentionUnit,
    retention_value: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Frequency {
    Hourly,
    Daily,
    Weekly,
    Monthly,
    Yearly,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum RetentionUnit {
    Days,
    Weeks,
    Months,
    Years,
}

impl RetentionUnit {
    fn days(self) -> u64 {
        match self {
            Self::Days => 1,
            Self::Weeks => 7,
            Self::Months => 31,
            Self::Years => 365,
        }
    }
}

fn items(policy: &BackupPolicy) -> Vec<PolicyItem> {
    let short = |number: u64| u16::try_from(number).unwrap_or(u16::MAX);
    let item = |frequency_type, interval, keep_seconds: u64| {
        let days = keep_seconds.div_ceil(DAY);
        let retention_unit = match frequency_type {
            Frequency::Monthly if days.is_multiple_of(31) => RetentionUnit::Months,
            Frequency::Weekly if days.is_multiple_of(7) => RetentionUnit::Weeks,
            _ => RetentionUnit::Days,
        };
        let frequency_interval = short(interval);
        let retention_value = short(days / retention_unit.days());
        PolicyItem { frequency_type, frequency_interval, retention_unit, retention_value }
    };
    let usual = match policy.every_seconds() {
        every @ ..DAY => item(Frequency::Hourly, every.div_ceil(HOUR), policy.keep_seconds()),
        every => item(Frequency::Daily, every / DAY, policy.keep_seconds()),
    };
    let longer = [
        item(Frequency::Weekly, 1, policy.keep_weekly_seconds()),
        item(Frequency::Monthly, 1, policy.keep_monthly_seconds()),
    ];
    [usual].into_iter().chain(longer.into_iter().filter(|item| item.retention_value > 0)).collect()
}

/// The smallest policy that takes backups as often, and keeps them as long, as every item asks.
pub fn policy(items: &[PolicyItem]) -> Result<BackupPolicy> {
    let mut every = u64::MAX;
    let mut keep = 0;
    let mut weekly = 0;
    let mut monthly = 0;
    for item in items {
        let interval = u64::from(item.frequency_interval);
        let (period, kept) = match item.frequency_type {
            Frequency::Hourly => (interval * HOUR, &mut keep),
            Frequency::Daily => (interval * DAY, &mut keep),
            Frequency::Weekly => (7 * DAY, &mut weekly),
            Frequency::Monthly | Frequency::Yearly => (7 * DAY, &mut monthly),
        };
        every = every.min(period);
        *kept = (u64::from(item.retention_value) * item.retention_unit.days() * DAY).max(*kept);
    }
    within(items.len(), MAX_ITEMS, "items of a policy")?;
    if items.is_empty() {
        return Err(Problem::missing("at least one of policyItems"));
    }
    Ok(BackupPolicy {
        every_seconds: Some(every),
        keep_seconds: Some(keep),
        keep_weekly_seconds: Some(weekly),
        keep_monthly_seconds: Some(monthly),
        ..BackupPolicy::default()
    })
}

#[cfg(test)]
mod tests {
    use super::Frequency::*;
    use super::RetentionUnit::*;
    use super::*;

    fn item(
        frequency_type: Frequency,
        frequency_interval: u16,
        retention_value: u16,
        retention_unit: RetentionUnit,
    ) -> PolicyItem {
        PolicyItem { frequency_type, frequency_interval, retention_unit, retention_value }
    }

    #[test]
    fn items_that_coffer_has_come_back_as_they_were_sent() {
        for sent in [
            vec![item(Daily, 1, 7, Days), item(Weekly, 1, 4, Weeks), item(Monthly, 1, 12, Months)],
            vec![item(Hourly, 6, 2, Days)],
        ] {
            assert_eq!(items(&policy(&sent).unwrap()), sent);
        }
    }

    #[test]
    fn other_items_never_get_less_than_they_ask_for() {
        let sent = [item(Hourly, 6, 2, Days), item(Daily, 1, 7, Days), item(Yearly, 12, 2, Years)];
        assert_eq!(items(&policy(&sent).unwrap()), [item(Hourly, 6, 7, Days), item(Monthly, 1, 730, Days)]);
        assert!(policy(&[]).is_err());
        let written = WrittenSchedule { items: sent.into(), ..WrittenSchedule::default() };
        assert_eq!(written.items_for(&policy(&sent).unwrap()), sent);
        assert_eq!(written.items_for(&policy(&sent[..1]).unwrap()), sent[..1]);
    }
}
