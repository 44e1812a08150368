//! Time zones: offsets from UTC, and regions of the IANA database.

use std::sync::LazyLock;

use jiff::{
    Timestamp,
    tz::{TimeZone, TimeZoneDatabase},
};

use super::Civil;
use crate::DocumentError;
use crate::Rules;

/// The compiled-in database, regardless of the system's.
static REGIONS: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

/// Seconds of 400 years, after which the calendar and the rules of a region repeat.
const ERA: i64 = 146_097 * 86_400;

/// A time zone.
pub(crate) enum Zone {
    /// Seconds before UTC.
    Offset(i64),
    /// A region, whose offset changes by rules.
    Region(TimeZone),
}

impl Zone {
    pub(crate) const UTC: Self = Self::Offset(0);

    /// Parses `Europe/Berlin`, `+05:30`, `+0530` or `+05`.
    ///
    /// # Errors
    ///
    /// 40485 for anything else.
    pub(crate) fn parse(name: &str) -> Result<Self, DocumentError> {
        if name == "UTC" || name == "GMT" {
            return Ok(Self::UTC);
        }
        if let Some(offset) = parse_offset(name) {
            return Ok(Self::Offset(offset));
        }
        // Names are case-sensitive, though the database ignores case.
        let region = REGIONS.get(name).ok().filter(|region| region.iana_name() == Some(name));
        region.map(Self::Region).ok_or_else(|| {
            DocumentError::location(
                40485,
                "unrecognized time zone identifier; use one such as Europe/Berlin or +05:30",
            )
        })
    }

    /// Whether this is UTC, and not a region with the same time.
    pub(crate) fn is_utc(&self) -> bool {
        matches!(self, Self::Offset(0))
    }

    /// The offset from UTC in seconds at a date.
    pub(crate) fn offset(&self, date: i64) -> i64 {
        match self {
            Self::Offset(offset) => *offset,
            Self::Region(region) => {
                let mut second = date.div_euclid(1000);
                let last = Timestamp::MAX.as_second();
                if second > last {
                    second -= ((second - last) / ERA + 1) * ERA;
                }
                // Before the first rule the offset is constant.
                let timestamp = Timestamp::from_second(second).unwrap_or(Timestamp::MIN);
                i64::from(region.to_offset(timestamp).seconds())
            }
        }
    }

    /// The local time at a date.
    pub(crate) fn civil(&self, date: i64) -> Civil {
        Civil::at(date, self.offset(date))
    }

    /// The date at which local clocks show `civil`; None if out of range.
    ///
    /// Of a time that occurs twice, when clocks are set back, the first is returned. A time that is skipped, when they
    /// are set forward, uses the offset before the change: 02:30 becomes 03:30.
    pub(crate) fn date(&self, civil: Civil) -> Option<i64> {
        const DAY: i64 = 86_400_000;
        let local = civil.to_millis()?;
        // Offsets change at most once within two days.
        let before = self.offset(local.saturating_sub(DAY));
        let after = self.offset(local.saturating_add(DAY));
        let earlier = local.checked_sub(before * 1000)?;
        let later = local.checked_sub(after * 1000)?;
        let is_after = self.offset(earlier) != before && self.offset(later) == after;
        Some(if is_after { later } else { earlier })
    }

    /// As [`Zone::date`], for a time that was computed from `start`. If it occurs twice, it keeps the offset of `start`.
    pub(crate) fn moved(&self, start: i64, civil: Civil, rules: Rules) -> Option<i64> {
        let offset = self.offset(start);
        let same = civil.to_millis()?.checked_sub(offset * 1000);
        same.filter(|date| !rules.forgets_offset_of_moved_dates() && self.offset(*date) == offset)
            .or_else(|| self.date(civil))
    }
}

/// Seconds of `+hh`, `+hhmm` or `+hh:mm`.
fn parse_offset(text: &str) -> Option<i64> {
    let (sign, digits) = match text.split_at_checked(1)? {
        ("+", digits) => (1, digits),
        ("-", digits) => (-1, digits),
        _ => return None,
    };
    let (hours, minutes) = match digits.len() {
        2 => (digits, "00"),
        4 => digits.split_at_checked(2)?,
        5 => digits.split_once(':')?,
        _ => return None,
    };
    let number = |text: &str| {
        text.parse::<i64>()
            .ok()
            .filter(|_| text.len() == 2 && text.bytes().all(|digit| digit.is_ascii_digit()))
    };
    Some(sign * (number(hours)? * 3600 + number(minutes)? * 60))
}
