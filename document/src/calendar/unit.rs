//! Units of time and their arithmetic.

use super::{Civil, Zone};
use crate::Rules;

/// January 1, 2000, from which [`Unit::truncate`] counts.
const REFERENCE: Civil = Civil { days: 10_957, millis: 0 };

/// A unit of time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    Year,
    Quarter,
    Month,
    Week,
    Day,
    Hour,
    Minute,
    Second,
    Millisecond,
}

/// The length of a unit: months and days vary, hours never do.
enum Length {
    Months(i64),
    Days(i64),
    Millis(i64),
}

impl Unit {
    /// The unit with this lower-case, singular name.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "year" => Self::Year,
            "quarter" => Self::Quarter,
            "month" => Self::Month,
            "week" => Self::Week,
            "day" => Self::Day,
            "hour" => Self::Hour,
            "minute" => Self::Minute,
            "second" => Self::Second,
            "millisecond" => Self::Millisecond,
            _ => return None,
        })
    }

    fn length(self) -> Length {
        match self {
            Self::Year => Length::Months(12),
            Self::Quarter => Length::Months(3),
            Self::Month => Length::Months(1),
            Self::Week => Length::Days(7),
            Self::Day => Length::Days(1),
            Self::Hour => Length::Millis(3_600_000),
            Self::Minute => Length::Millis(60_000),
            Self::Second => Length::Millis(1000),
            Self::Millisecond => Length::Millis(1),
        }
    }

    /// Whether two dates can be `amount` units apart, approximately.
    pub(crate) fn may_lie_between_dates(self, amount: i64) -> bool {
        const DAYS: i64 = (u64::MAX / 86_400_000 + 1) as i64;
        const YEARS: i64 = DAYS / 365 + 1;
        let end = match self {
            Self::Year => YEARS,
            Self::Quarter => YEARS * 4,
            Self::Month => YEARS * 12,
            Self::Week => DAYS / 7,
            Self::Day => DAYS,
            Self::Hour => DAYS * 24,
            Self::Minute => DAYS * 24 * 60,
            Self::Second => DAYS * 24 * 3600,
            Self::Millisecond => return true,
        };
        (1 - end..end).contains(&amount)
    }

    /// Adds `amount` units to `date`; None if out of range. Units of a day and longer keep the local time, and a day
    /// past the end of a month becomes its last one.
    pub(crate) fn add(self, date: i64, amount: i64, zone: &Zone, rules: Rules) -> Option<i64> {
        match self.length() {
            Length::Millis(length) => date.checked_add(amount.checked_mul(length)?),
            Length::Days(length) => {
                let civil = zone.civil(date);
                let days = civil.days.checked_add(amount.checked_mul(length)?)?;
                zone.moved(date, Civil { days, ..civil }, rules)
            }
            Length::Months(length) => {
                let civil = zone.civil(date);
                let (_, _, day) = civil.date();
                let first = month(months(civil).checked_add(amount.checked_mul(length)?)?)?;
                let next = month(months(first) + 1)?;
                zone.moved(date, Civil { days: (first.days + day).min(next.days) - 1, ..civil }, rules)
            }
        }
    }

    /// How many units start between two dates, negative if `end` is before `start`; None if it exceeds an int64. Weeks
    /// start on `first_day`, Sunday being 0.
    pub(crate) fn difference(self, start: i64, end: i64, zone: &Zone, first_day: i64) -> Option<i64> {
        let from = zone.civil(start);
        let to = zone.civil(end);
        match self.length() {
            Length::Months(length) => Some(months(to).div_euclid(length) - months(from).div_euclid(length)),
            Length::Days(length) => {
                // The fourth day since 1970 was a Sunday.
                let count = |civil: Civil| (civil.days - 3 - first_day).div_euclid(length);
                Some(count(to) - count(from))
            }
            Length::Millis(length) => {
                let length = i128::from(length);
                let count = |civil: Civil| {
                    (i128::from(civil.days) * 86_400_000 + i128::from(civil.millis)).div_euclid(length)
                };
                // Skipped and repeated hours don't count.
                let shift = i128::from(zone.offset(end) - zone.offset(start)) * 1000 / length;
                i64::try_from(count(to) - count(from) - shift).ok()
            }
        }
    }

    /// The start of the interval of `size` units that contains `date`; None if out of range. Intervals are counted from
    /// the start of 2000, weeks from their first start after it. `size` is positive.
    pub(crate) fn truncate(self, date: i64, size: i64, zone: &Zone, first_day: i64) -> Option<i64> {
        let civil = zone.civil(date);
        match self.length() {
            Length::Months(length) => {
                let size = size.checked_mul(length)?;
                let reference = months(REFERENCE);
                let stretch = (months(civil) - reference).div_euclid(size);
                zone.date(month(stretch.checked_mul(size)?.checked_add(reference)?)?)
            }
            Length::Days(length) => {
                let size = size.checked_mul(length)?;
                let wait =
                    if self == Self::Week { (first_day - REFERENCE.weekday()).rem_euclid(7) } else { 0 };
                let reference = REFERENCE.days + wait;
                let stretch = (civil.days - reference).div_euclid(size);
                zone.date(Civil::new(stretch.checked_mul(size)?.checked_add(reference)?, 0))
            }
            Length::Millis(length) => {
                let size = i128::from(size) * i128::from(length);
                let reference = i128::from(zone.date(REFERENCE)?);
                let stretch = (i128::from(date) - reference).div_euclid(size);
                i64::try_from(stretch * size + reference).ok()
            }
        }
    }
}

/// Months since the year 0.
fn months(civil: Civil) -> i64 {
    let (year, month, _) = civil.date();
    year * 12 + month - 1
}

/// The first day of a month by its number; None far out of range.
fn month(months: i64) -> Option<Civil> {
    const END: i64 = 12 * 300_000_000;
    (-END..END).contains(&months).then(|| Civil::from_date(0, months + 1, 1))
}

/// The number of a weekday, Sunday being 0, from its English name or its first three letters, in any case.
pub(crate) fn parse_weekday(name: &str) -> Option<i64> {
    const DAYS: [&str; 7] = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
    let name = name.to_ascii_lowercase();
    let day = DAYS.iter().position(|day| name == *day || name == day[..3])?;
    Some(day as i64)
}
