use bson::DateTime;
use coffer_testkit::seeded;
use rand::RngExt;

use super::*;

fn date(text: &str) -> i64 {
    DateTime::parse_rfc3339_str(text).unwrap().timestamp_millis()
}

#[test]
fn days_and_dates_are_inverse() {
    let mut random = seeded();
    let mut check = |days: i64| {
        let civil = Civil { days, millis: 0 };
        let (year, month, day) = civil.date();
        assert!((1..=12).contains(&month) && (1..=31).contains(&day));
        assert_eq!(Civil::from_date(year, month, day), civil, "{days}");
        let (year, week) = civil.iso_week();
        assert!((1..=53).contains(&week));
        assert_eq!(Civil::from_iso_week(year, week, civil.iso_weekday()), civil, "{days}");
    };
    (-150_000..150_000).for_each(&mut check);
    (0..10_000).for_each(|_| check(random.random_range(-106_751_991_168..=106_751_991_167)));
}

#[test]
fn agrees_with_the_crate_on_its_range() {
    let mut random = seeded();
    for _ in 0..20_000 {
        let date = random.random_range(date("0001-01-01T00:00:00Z")..date("9999-12-31T23:59:59Z"));
        let expected = DateTime::from_millis(date).try_to_rfc3339_string().unwrap();
        assert_eq!(format("%Y-%m-%dT%H:%M:%S", date, &Zone::UTC).unwrap(), expected[..19]);
    }
}

#[test]
fn clocks_of_regions() {
    let berlin = Zone::parse("Europe/Berlin").unwrap();
    let local = |month, day, hour: i64, minute: i64| {
        Civil::new(Civil::from_date(2020, month, day).days, (hour * 60 + minute) * 60_000)
    };
    for (civil, expected) in [
        (local(1, 15, 12, 0), "2020-01-15T11:00:00Z"),
        (local(7, 15, 12, 0), "2020-07-15T10:00:00Z"),
        // Skipped on March 29, repeated on October 25.
        (local(3, 29, 1, 59), "2020-03-29T00:59:00Z"),
        (local(3, 29, 2, 30), "2020-03-29T01:30:00Z"),
        (local(3, 29, 3, 0), "2020-03-29T01:00:00Z"),
        (local(10, 25, 1, 59), "2020-10-24T23:59:00Z"),
        (local(10, 25, 2, 30), "2020-10-25T00:30:00Z"),
        (local(10, 25, 3, 0), "2020-10-25T02:00:00Z"),
    ] {
        assert_eq!(berlin.date(civil), Some(date(expected)), "{expected}");
    }
    // The rules continue after the last year of the database; the first offset applies before all rules.
    assert_eq!(berlin.offset(date("9999-07-01T00:00:00Z") + 400 * 12_622_780_800_000), 7200);
    assert_eq!(berlin.offset(i64::MIN), 3208);
    for far in [i64::MIN, i64::MAX] {
        assert!(berlin.civil(far).date().0.abs() > 292_000_000);
        for unit in ["year", "quarter", "month", "week", "day", "hour", "minute", "second", "millisecond"] {
            let unit = Unit::parse(unit).unwrap();
            for amount in [i64::MIN, -1, 0, 1, i64::MAX] {
                let _ = unit.add(far, amount, &berlin, crate::Rules::default());
                let _ = unit.difference(far, amount, &berlin, 6);
                let _ = unit.truncate(far, amount.max(1), &berlin, 6);
            }
        }
    }
    // Converting a date to local time and back returns it, except for the repeated hour.
    let mut random = seeded();
    for zone in ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu", "-03:30"] {
        let zone = Zone::parse(zone).unwrap();
        for _ in 0..2000 {
            let date = random.random_range(date("1950-01-01T00:00:00Z")..date("2100-01-01T00:00:00Z"));
            let back = zone.date(zone.civil(date)).unwrap();
            assert!(back == date || (back < date && zone.civil(back) == zone.civil(date)), "{date}");
        }
    }
}

#[test]
fn names_of_zones() {
    for (name, expected) in [
        ("UTC", Some(0)),
        ("GMT", Some(0)),
        ("+05:30", Some(19_800)),
        ("-0530", Some(-19_800)),
        ("+03", Some(10_800)),
        ("Asia/Kolkata", Some(19_800)),
        ("asia/kolkata", None),
        ("+5", None),
        ("+05:3", None),
        ("++5:30", None),
        ("05:30", None),
        ("", None),
        ("ü", None),
        ("+ü0", None),
        ("Europe/Atlantis", None),
    ] {
        assert_eq!(Zone::parse(name).ok().map(|zone| zone.offset(0)), expected, "{name}");
    }
}

#[test]
fn reads_what_is_written_in_many_ways() {
    for (text, expected) in [
        ("2017-07-04T11:56:02Z", Some("2017-07-04T11:56:02Z")),
        ("2017-07-04T11:56:02.81Z", Some("2017-07-04T11:56:02.810Z")),
        ("2017-07-04T11:56:02.8134567Z", Some("2017-07-04T11:56:02.813Z")),
        ("2017-07-04T11:56.02.813", Some("2017-07-04T11:56:02.813Z")),
        ("20170704T115602", Some("2017-07-04T11:56:02Z")),
        ("2017-07-04 11:56", Some("2017-07-04T11:56:00Z")),
        ("2017-07-04T24:00:00", Some("2017-07-05T00:00:00Z")),
        ("2017-07-04", Some("2017-07-04T00:00:00Z")),
        ("2017/7/4", Some("2017-07-04T00:00:00Z")),
        ("2017-07", Some("2017-07-01T00:00:00Z")),
        ("2017-185", Some("2017-07-04T00:00:00Z")),
        ("2017-W27-2", Some("2017-07-04T00:00:00Z")),
        ("7/4/17", Some("2017-07-04T00:00:00Z")),
        ("7/4/1970", Some("1970-07-04T00:00:00Z")),
        ("04-07-2017", Some("2017-07-04T00:00:00Z")),
        ("4.7.2017", Some("2017-07-04T00:00:00Z")),
        ("July 4th, 2017", Some("2017-07-04T00:00:00Z")),
        ("July 4th, 2017 12:39:30 BST", Some("2017-07-04T11:39:30Z")),
        ("July 4th, 2017 11am", Some("2017-07-04T11:00:00Z")),
        ("July 4th, 2017 12 PM", Some("2017-07-04T12:00:00Z")),
        ("4 July 2017 12:30 am", Some("2017-07-04T00:30:00Z")),
        ("2017-Jul-04 noon", Some("2017-07-04T12:00:00Z")),
        ("04-Jul-2017", Some("2017-07-04T00:00:00Z")),
        ("Tue, 04 Jul 2017 11:56:02 +0200", Some("2017-07-04T09:56:02Z")),
        ("Tue Jul 4 11:56:02 2017", Some("2017-07-04T11:56:02Z")),
        ("2017-07-14T12:02:44.771 GMT+02:00", Some("2017-07-14T10:02:44.771Z")),
        ("2017-07-14T12:02:44.771+03", Some("2017-07-14T09:02:44.771Z")),
        ("2017-07-14T12:02:44.771+0330", Some("2017-07-14T08:32:44.771Z")),
        ("2017-07-14T12:02:44.771 PDT", Some("2017-07-14T19:02:44.771Z")),
        ("2017-07-14T12:02:44.771 L", Some("2017-07-14T01:02:44.771Z")),
        ("2017-07-14T12:02:44.771 P", Some("2017-07-14T15:02:44.771Z")),
        ("", None),
        ("July 4th", None),
        ("12:50:53", None),
        ("2017, 12:50:53", None),
        ("60.Monday1770/06:59", None),
        ("2017-02-29", None),
        ("2017-13-01", None),
        ("2017-366", None),
        ("2017-07-04T25:00:00", None),
        ("2017-07-04T12:61:00", None),
        ("2017-07-04 2017-07-05", None),
        ("2017-07-04T12:00:00 Europe/Berlin", None),
        ("99999999999999999999999", None),
        ("7/4/999999999999999999", None),
        ("7/4/20170", None),
        ("2017-07-04é", None),
        ("2017-é", None),
        ("tomorrow", None),
    ] {
        assert_eq!(
            parse(text, &Zone::UTC, Default::default()).map_err(|error| error.code),
            expected.map(date).ok_or(241),
            "{text}"
        );
    }
}

#[test]
fn reads_anything_without_a_panic() {
    let mut random = seeded();
    let pieces =
        ["2017", "-", "07", "/", ":", ".", ",", " ", "T", "W", "Jul", "pm", "th", "+", "é", "Z", "%", "9"];
    for _ in 0..50_000 {
        let text: String =
            (0..random.random_range(1..9)).map(|_| pieces[random.random_range(0..pieces.len())]).collect();
        let _ = parse(&text, &Zone::UTC, Default::default());
        let _ = parse_as(&text, "%Y-%m-%dT%H:%M:%S.%L%z", &Zone::UTC);
        let _ = parse_as("2017-07-04T12", &text, &Zone::UTC);
    }
}
