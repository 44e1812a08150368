//! Conversions between days since 1970 and years, months and weeks.
//!
//! Source of the two conversions: Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms" (`days_from_civil`,
//! `civil_from_days`), which count in eras of 400 years that begin in March.

/// Milliseconds of a day.
const DAY: i64 = 86_400_000;
/// Days of 400 years, after which the calendar repeats.
const ERA: i64 = 146_097;
/// Days from March 1 of the year 0 to 1970.
const EPOCH: i64 = 719_468;

/// English names of the months.
pub(crate) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// A local date and time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Civil {
    /// Days since January 1, 1970.
    pub(crate) days: i64,
    /// Milliseconds since midnight, less than a day.
    pub(crate) millis: i64,
}

impl Civil {
    /// A day and any number of milliseconds since its midnight.
    pub(crate) fn new(days: i64, millis: i64) -> Self {
        Self { days: days.saturating_add(millis.div_euclid(DAY)), millis: millis.rem_euclid(DAY) }
    }

    /// The local time at the BSON date `date` with `offset` in seconds from UTC.
    pub(super) fn at(date: i64, offset: i64) -> Self {
        Self::new(date.div_euclid(DAY), date.rem_euclid(DAY) + offset * 1000)
    }

    /// Midnight of a day. `month` and `day` start at 1; values out of range carry over.
    pub(crate) fn from_date(year: i64, month: i64, day: i64) -> Self {
        let months = year * 12 + month - 1;
        let year = months.div_euclid(12);
        let month = months.rem_euclid(12) + 1;
        let year = if month <= 2 { year - 1 } else { year };
        let day_of_year = (153 * (if month > 2 { month - 3 } else { month + 9 }) + 2) / 5;
        let year_of_era = year.rem_euclid(400);
        let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
        Self { days: year.div_euclid(400) * ERA + day_of_era - EPOCH + day - 1, millis: 0 }
    }

    /// Midnight of a day by its ISO 8601 week: weeks start on Monday, and week 1 contains January 4. `week` and `day`
    /// start at 1; values out of range carry over.
    pub(crate) fn from_iso_week(year: i64, week: i64, day: i64) -> Self {
        let fourth = Self::from_date(year, 1, 4);
        Self { days: fourth.days - (fourth.iso_weekday() - 1) + (week - 1) * 7 + day - 1, millis: 0 }
    }

    /// Milliseconds since 1970 in local time; None if it exceeds an int64.
    pub(super) fn to_millis(self) -> Option<i64> {
        i64::try_from(i128::from(self.days) * i128::from(DAY) + i128::from(self.millis)).ok()
    }

    /// Year, month and day, the last two starting at 1.
    pub(crate) fn date(self) -> (i64, i64, i64) {
        let days = self.days + EPOCH;
        let day_of_era = days.rem_euclid(ERA);
        let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let month = (5 * day_of_year + 2) / 153;
        let day = day_of_year - (153 * month + 2) / 5 + 1;
        let month = if month < 10 { month + 3 } else { month - 9 };
        (year_of_era + days.div_euclid(ERA) * 400 + i64::from(month <= 2), month, day)
    }

    pub(crate) fn hour(self) -> i64 {
        self.millis / 3_600_000
    }

    pub(crate) fn minute(self) -> i64 {
        self.millis / 60_000 % 60
    }

    pub(crate) fn second(self) -> i64 {
        self.millis / 1000 % 60
    }

    pub(crate) fn millisecond(self) -> i64 {
        self.millis % 1000
    }

    /// The day of the week, Sunday being 0.
    pub(crate) fn weekday(self) -> i64 {
        (self.days + 4).rem_euclid(7)
    }

    /// The day of the week, Monday being 1 and Sunday 7.
    pub(crate) fn iso_weekday(self) -> i64 {
        (self.days + 3).rem_euclid(7) + 1
    }

    /// The day of the year, starting at 1.
    pub(crate) fn day_of_year(self) -> i64 {
        self.days - Self::from_date(self.date().0, 1, 1).days + 1
    }

    /// The week of the year, starting on Sunday; 0 for the days before the first Sunday.
    pub(crate) fn week(self) -> i64 {
        (self.day_of_year() + 6 - self.weekday()) / 7
    }

    /// Year and week by ISO 8601; see [`Civil::from_iso_week`].
    pub(crate) fn iso_week(self) -> (i64, i64) {
        // A week belongs to the year of its Thursday.
        let thursday = Self { days: self.days + 4 - self.iso_weekday(), millis: 0 };
        (thursday.date().0, (thursday.day_of_year() - 1) / 7 + 1)
    }
}
