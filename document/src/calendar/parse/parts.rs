//! The parsed parts of a date.

use super::failure;
use crate::{
    DocumentError,
    calendar::{Civil, Zone},
};

/// The parts of a date. Each occurs at most once.
#[derive(Default)]
pub(super) struct Parts {
    pub(super) year: Option<i64>,
    pub(super) month: Option<i64>,
    pub(super) day: Option<i64>,
    pub(super) day_of_year: Option<i64>,
    pub(super) iso_year: Option<i64>,
    pub(super) iso_week: Option<i64>,
    pub(super) iso_day: Option<i64>,
    pub(super) hour: Option<i64>,
    pub(super) minute: Option<i64>,
    pub(super) second: Option<i64>,
    pub(super) millisecond: Option<i64>,
    /// Seconds before UTC.
    pub(super) offset: Option<i64>,
}

/// Sets a part; None if it was already set.
pub(super) fn set(part: &mut Option<i64>, value: i64) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

impl Parts {
    /// The date. Without an offset it is in `zone`; without a time it is midnight.
    pub(super) fn resolve(&self, zone: &Zone) -> Result<i64, DocumentError> {
        if self.offset.is_some() && !zone.is_utc() {
            return Err(failure(
                "you cannot pass in a date/time string with GMT offset together with a timezone argument",
            ));
        }
        let day = self.day()?;
        let hour = self.hour.unwrap_or(0);
        let minute = self.minute.unwrap_or(0);
        let second = self.second.unwrap_or(0);
        // The end of a day can be written as hour 24, and a leap second as second 60.
        let is_time =
            (hour < 24 || (hour == 24 && minute == 0 && second == 0)) && minute < 60 && second <= 60;
        if !is_time {
            return Err(failure("The parsed time was invalid"));
        }
        let seconds = hour * 3600 + minute * 60 + second;
        let civil = Civil::new(day.days, seconds * 1000 + self.millisecond.unwrap_or(0));
        self.offset
            .map_or_else(|| zone.date(civil), |offset| Zone::Offset(offset).date(civil))
            .ok_or_else(|| failure("The parsed date is out of range"))
    }

    fn day(&self) -> Result<Civil, DocumentError> {
        let natural = [self.year, self.month, self.day, self.day_of_year];
        let iso = [self.iso_year, self.iso_week, self.iso_day];
        let invalid = || failure("The parsed date was invalid");
        // Without a format, a parsed year can have as many digits as an int64.
        if self.year.or(self.iso_year).is_some_and(|year| year > 9999) {
            return Err(invalid());
        }
        if iso.iter().any(Option::is_some) {
            if natural.iter().any(Option::is_some) {
                return Err(failure("Mixing of ISO dates with natural dates is not allowed"));
            }
            let week = self.iso_week.unwrap_or(1);
            let day = self.iso_day.unwrap_or(1);
            return match self.iso_year {
                Some(year) if (1..=53).contains(&week) && (1..=7).contains(&day) => {
                    Ok(Civil::from_iso_week(year, week, day))
                }
                _ => Err(invalid()),
            };
        }
        let (date, length) = match (self.year, self.month, self.day, self.day_of_year) {
            (Some(year), None, None, Some(day)) => {
                (Civil::from_date(year, 1, day), 365 + i64::from(Civil::from_date(year, 2, 29).date().1 == 2))
            }
            (Some(year), Some(month), Some(day), None) if (1..=12).contains(&month) => {
                let first = Civil::from_date(year, month, 1).days;
                (Civil::from_date(year, month, day), Civil::from_date(year, month + 1, 1).days - first)
            }
            (Some(_), Some(_), Some(_), None) => return Err(invalid()),
            _ => {
                return Err(failure(
                    "an incomplete date/time string has been found, with elements missing: year, month and \
                     day are required",
                ));
            }
        };
        let day = self.day.or(self.day_of_year).unwrap_or(0);
        if (1..=length).contains(&day) { Ok(date) } else { Err(invalid()) }
    }
}
