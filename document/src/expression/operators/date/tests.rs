use bson::{Bson, DateTime, Document, Timestamp, bson, oid::ObjectId};

use crate::expression::testing::{check, date};

fn ok(value: impl Into<Bson>) -> Result<Bson, i32> {
    Ok(value.into())
}

fn at(text: &str) -> Result<Bson, i32> {
    Ok(date(text))
}

/// An operator with one argument.
fn call(name: &str, argument: Bson) -> Bson {
    Document::from_iter([(name.to_owned(), argument)]).into()
}

#[test]
fn parts_of_dates() {
    let turn = |name: &str, text: &str| call(name, date(text));
    let somewhere = |name: &str, zone: &str| {
        call(name, bson!({"date": date("2017-01-01T02:03:04.567Z"), "timezone": zone}))
    };
    check([
        (turn("$year", "2017-01-01T02:03:04.567Z"), ok(2017)),
        (turn("$month", "2017-02-01T02:03:04.567Z"), ok(2)),
        (turn("$dayOfMonth", "2017-02-28T02:03:04.567Z"), ok(28)),
        (turn("$dayOfYear", "2016-12-31T02:03:04.567Z"), ok(366)),
        (turn("$hour", "2017-01-01T02:03:04.567Z"), ok(2)),
        (turn("$minute", "2017-01-01T02:03:04.567Z"), ok(3)),
        (turn("$second", "2017-01-01T02:03:04.567Z"), ok(4)),
        (turn("$millisecond", "1969-12-31T23:59:59.567Z"), ok(567)),
        // The turn of the year 2017 was a Sunday, that of 2016 a Friday, that of 2021 a Friday after a leap year.
        (turn("$dayOfWeek", "2017-01-01T00:00:00Z"), ok(1)),
        (turn("$isoDayOfWeek", "2017-01-01T00:00:00Z"), ok(7)),
        (turn("$week", "2017-01-01T00:00:00Z"), ok(1)),
        (turn("$week", "2016-01-01T00:00:00Z"), ok(0)),
        (turn("$week", "2016-12-31T00:00:00Z"), ok(52)),
        (turn("$isoWeek", "2017-01-01T00:00:00Z"), ok(52)),
        (turn("$isoWeekYear", "2017-01-01T00:00:00Z"), ok(2016i64)),
        (turn("$isoWeek", "2021-01-03T00:00:00Z"), ok(53)),
        (turn("$isoWeekYear", "2021-01-03T00:00:00Z"), ok(2020i64)),
        (turn("$isoWeek", "2019-12-30T00:00:00Z"), ok(1)),
        (turn("$isoWeekYear", "2019-12-30T00:00:00Z"), ok(2020i64)),
        (somewhere("$year", "America/New_York"), ok(2016)),
        (somewhere("$dayOfYear", "America/New_York"), ok(366)),
        (somewhere("$minute", "+05:30"), ok(33)),
        (bson!({"$year": [date("2017-01-01T00:00:00Z")]}), ok(2017)),
        (bson!({"$year": {"$literal": date("2017-01-01T00:00:00Z")}}), ok(2017)),
        (bson!({"$year": Timestamp { time: 1_500_000_000, increment: 1 }}), ok(2017)),
        (bson!({"$dayOfMonth": ObjectId::parse_str("58c7cba47bbadf523cf2c313").unwrap()}), ok(14)),
        (bson!({"$year": DateTime::from_millis(i64::MAX)}), ok(292_278_994)),
        (bson!({"$year": DateTime::from_millis(i64::MIN)}), ok(-292_275_055)),
        (bson!({"$year": "$none"}), ok(Bson::Null)),
        (bson!({"$year": {"date": date("2017-01-01T00:00:00Z"), "timezone": "$none"}}), ok(Bson::Null)),
        (bson!({"$year": "2017-01-01"}), Err(16006)),
        (bson!({"$year": 5}), Err(16006)),
        (bson!({"$year": {"date": date("2017-01-01T00:00:00Z"), "timezone": 5}}), Err(40517)),
        (somewhere("$year", "Europe/Atlantis"), Err(40485)),
        (bson!({"$year": {"date": null, "zone": "UTC"}}), Err(40535)),
        (bson!({"$year": {"timezone": "UTC"}}), Err(40539)),
        (bson!({"$year": []}), Err(40536)),
        (bson!({"$tsSecond": Timestamp { time: u32::MAX, increment: 7 }}), ok(4_294_967_295i64)),
        (bson!({"$tsIncrement": Timestamp { time: 5, increment: 7 }}), ok(7i64)),
        (bson!({"$tsSecond": null}), ok(Bson::Null)),
        (bson!({"$tsSecond": 5}), Err(5_687_301)),
        (bson!({"$tsIncrement": "a"}), Err(5_687_302)),
    ]);
}

#[test]
fn to_parts() {
    let summer = date("2017-06-19T15:13:25.713Z");
    let clock = |hour: i32| [("hour", hour), ("minute", 13), ("second", 25), ("millisecond", 713)];
    let parts = |day: [(&str, i32); 3], hour: i32| -> Result<Bson, i32> {
        let parts = day.into_iter().chain(clock(hour));
        Ok(Document::from_iter(parts.map(|(name, part)| (name.to_owned(), part.into()))).into())
    };
    check([
        (bson!({"$dateToParts": {"date": &summer}}), parts([("year", 2017), ("month", 6), ("day", 19)], 15)),
        (
            bson!({"$dateToParts": {"date": &summer, "timezone": "America/New_York", "iso8601": true}}),
            parts([("isoWeekYear", 2017), ("isoWeek", 25), ("isoDayOfWeek", 1)], 11),
        ),
        (bson!({"$dateToParts": {"date": &summer, "iso8601": "$none"}}), ok(Bson::Null)),
        (bson!({"$dateToParts": {"date": &summer, "timezone": null}}), ok(Bson::Null)),
        (bson!({"$dateToParts": {"date": null}}), ok(Bson::Null)),
        (bson!({"$dateToParts": {"date": null, "timezone": "Europe/Atlantis"}}), Err(40485)),
        (bson!({"$dateToParts": {"date": null, "iso8601": 5}}), Err(40521)),
        (bson!({"$dateToParts": {"date": 42, "timezone": null, "iso8601": 5}}), ok(Bson::Null)),
        (bson!({"$dateToParts": {"date": 42}}), Err(16006)),
        (bson!({"$dateToParts": {"date": &summer, "timezone": 5}}), Err(40517)),
        (bson!({"$dateToParts": {"date": &summer, "iso8601": 5}}), Err(40521)),
        (bson!({"$dateToParts": &summer}), Err(40524)),
        (bson!({"$dateToParts": {"timezone": "UTC"}}), Err(40522)),
        (bson!({"$dateToParts": {"day": 1}}), Err(40520)),
    ]);
}

#[test]
fn from_parts() {
    let decimal: bson::Decimal128 = "2017".parse().unwrap();
    let cases = [
        (bson!({"year": 2017}), at("2017-01-01T00:00:00Z")),
        (bson!({"year": decimal, "month": 6.0, "day": 19i64, "hour": 15}), at("2017-06-19T15:00:00Z")),
        // Values out of range carry over.
        (bson!({"year": 2017, "month": 0}), at("2016-12-01T00:00:00Z")),
        (bson!({"year": 2017, "month": 14, "day": 0}), at("2018-01-31T00:00:00Z")),
        (bson!({"year": 2017, "day": 61}), at("2017-03-02T00:00:00Z")),
        (bson!({"year": 2017, "hour": -1}), at("2016-12-31T23:00:00Z")),
        (bson!({"year": 2017, "minute": 61}), at("2017-01-01T01:01:00Z")),
        (bson!({"year": 2017, "second": 71_841_012}), at("2019-04-12T11:50:12Z")),
        (bson!({"year": 1970, "millisecond": 1_502_095_918_551i64}), at("2017-08-07T08:51:58.551Z")),
        (bson!({"isoWeekYear": 2017}), at("2017-01-02T00:00:00Z")),
        (bson!({"isoWeekYear": 2017, "isoWeek": 6.0, "isoDayOfWeek": 4}), at("2017-02-09T00:00:00Z")),
        (bson!({"isoWeekYear": 2017, "isoWeek": 53, "isoDayOfWeek": 7}), at("2018-01-07T00:00:00Z")),
        (
            bson!({"year": 2017, "month": 6, "day": 19, "hour": 15, "timezone": "America/New_York"}),
            at("2017-06-19T19:00:00Z"),
        ),
        (bson!({"year": 2017, "timezone": "-0320"}), at("2017-01-01T03:20:00Z")),
        // A skipped hour.
        (
            bson!({"year": 2020, "month": 3, "day": 29, "hour": 2, "minute": 30, "timezone": "Europe/Berlin"}),
            at("2020-03-29T01:30:00Z"),
        ),
        (bson!({"year": 2017, "month": "$none"}), ok(Bson::Null)),
        (bson!({"year": 2017, "timezone": null}), ok(Bson::Null)),
        (bson!({"year": "2017"}), Err(40515)),
        (bson!({"year": 2017, "second": 0.5}), Err(40515)),
        (bson!({"year": 2017, "millisecond": false}), Err(40515)),
        (bson!({"year": 0}), Err(40523)),
        (bson!({"year": 10_000}), Err(40523)),
        (bson!({"isoWeekYear": 10_000}), Err(31095)),
        (bson!({"year": 2017, "month": 32_768}), Err(31034)),
        (bson!({"isoWeekYear": 2017, "isoWeek": -32_769}), Err(31034)),
        (bson!({"year": 1970, "millisecond": 18_014_398_509_481_984.0}), Err(159)),
        (bson!({"year": 1970, "second": i64::MAX}), Err(159)),
        (bson!({"year": 1970, "millisecond": 1e30}), Err(40515)),
        (bson!({"year": 2017, "timezone": 5}), Err(40517)),
        (bson!({"month": 5}), Err(40516)),
        (bson!({"year": 2017, "isoWeek": 3}), Err(40489)),
        (bson!({"isoWeekYear": 2017, "year": 2017}), Err(40489)),
        (bson!({"isoWeekYear": 2017, "day": 3}), Err(40525)),
        (bson!({"weekday": 3}), Err(40518)),
        (bson!([]), Err(40519)),
    ];
    check(cases.map(|(parts, expected)| (call("$dateFromParts", parts), expected)));
}

#[test]
fn adding_and_subtracting() {
    let add = |name: &str, start: &str, unit: &str, amount: Bson, zone: &str| {
        call(name, bson!({"startDate": date(start), "unit": unit, "amount": amount, "timezone": zone}))
    };
    let plus = |start: &str, unit: &str, amount: i64| add("$dateAdd", start, unit, amount.into(), "UTC");
    let far = DateTime::from_millis(i64::MAX);
    check([
        (plus("2020-11-30T12:10:05Z", "day", 1), at("2020-12-01T12:10:05Z")),
        (plus("2020-12-31T12:10:05Z", "week", 1), at("2021-01-07T12:10:05Z")),
        (plus("2020-12-31T12:10:05Z", "quarter", -2), at("2020-06-30T12:10:05Z")),
        (plus("2020-02-29T12:10:05Z", "year", 1), at("2021-02-28T12:10:05Z")),
        (plus("2020-12-31T12:10:05Z", "millisecond", 1050), at("2020-12-31T12:10:06.050Z")),
        (plus("2020-12-31T12:10:05Z", "minute", 50), at("2020-12-31T13:00:05Z")),
        // In Paris, clocks were set back on the 25th.
        (
            add("$dateAdd", "2020-10-24T18:10:00Z", "hour", 24.into(), "Europe/Paris"),
            at("2020-10-25T18:10:00Z"),
        ),
        (
            add("$dateAdd", "2020-10-24T18:10:00Z", "day", 1.into(), "Europe/Paris"),
            at("2020-10-25T19:10:00Z"),
        ),
        (
            add("$dateAdd", "2021-01-30T23:30:00Z", "month", 1.into(), "Europe/Paris"),
            at("2021-02-27T23:30:00Z"),
        ),
        (
            add("$dateSubtract", "2021-01-31T03:00:00Z", "month", 2.0.into(), "America/New_York"),
            at("2020-12-01T03:00:00Z"),
        ),
        (add("$dateSubtract", "2021-01-31T03:00:00Z", "month", 2.into(), "UTC"), at("2020-11-30T03:00:00Z")),
        (bson!({"$dateAdd": {"startDate": "$none", "unit": "day", "amount": 1}}), ok(Bson::Null)),
        (bson!({"$dateAdd": {"startDate": far, "unit": "$none", "amount": 1}}), ok(Bson::Null)),
        (bson!({"$dateAdd": {"startDate": far, "unit": "day", "amount": 0}}), ok(far)),
        (bson!({"$dateAdd": {"startDate": far, "unit": "day", "amount": 1}}), Err(5_166_406)),
        (bson!({"$dateAdd": {"startDate": far, "unit": "millisecond", "amount": 1}}), Err(159)),
        (bson!({"$dateAdd": {"startDate": far, "unit": "year", "amount": i64::MAX}}), Err(5_976_500)),
        (
            bson!({"$dateAdd": {"startDate": far, "unit": "month", "amount": 9_600_000_000i64}}),
            Err(5_976_500),
        ),
        (bson!({"$dateSubtract": {"startDate": far, "unit": "year", "amount": i64::MIN}}), Err(6_045_000)),
        (add("$dateAdd", "2020-01-01T00:00:00Z", "epoch", 1.into(), "UTC"), Err(9)),
        (add("$dateAdd", "2020-01-01T00:00:00Z", "year", 1.001.into(), "UTC"), Err(5_166_405)),
        (add("$dateAdd", "2020-01-01T00:00:00Z", "year", 1.into(), "Unknown"), Err(40485)),
        (bson!({"$dateAdd": {"startDate": far, "unit": 1, "amount": 1}}), Err(5_439_013)),
        (bson!({"$dateAdd": {"startDate": "2020", "unit": "day", "amount": 1}}), Err(5_166_403)),
        (bson!({"$dateAdd": {"startDate": far, "amount": 1}}), Err(5_166_402)),
        (bson!({"$dateAdd": {"startDate": far, "units": "day", "amount": 1}}), Err(5_166_401)),
        (bson!({"$dateAdd": 1}), Err(5_166_400)),
    ]);
}

#[test]
fn counting_units_between_dates() {
    let between = |start: &str, end: &str, unit: &str, zone: &str| bson!({"$dateDiff": {"startDate": date(start), "endDate": date(end), "unit": unit, "timezone": zone}});
    let weeks = |start: &str, end: &str, first: Bson| bson!({"$dateDiff": {"startDate": date(start), "endDate": date(end), "unit": "week", "startOfWeek": first}});
    let far = |date: i64| Bson::DateTime(DateTime::from_millis(date));
    check([
        (between("2020-11-01T18:23:36Z", "2020-11-02T00:00:00Z", "hour", "UTC"), ok(6i64)),
        (between("2020-11-01T18:23:36Z", "2020-11-02T00:00:00Z", "day", "UTC"), ok(1i64)),
        (between("2020-11-02T00:00:00Z", "2020-11-01T23:59:59Z", "day", "UTC"), ok(-1i64)),
        (between("2020-12-31T23:59:59Z", "2021-01-01T00:00:00Z", "year", "UTC"), ok(1i64)),
        (between("2020-12-31T23:59:59Z", "2021-01-01T00:00:00Z", "quarter", "UTC"), ok(1i64)),
        (between("2020-12-31T23:59:59Z", "2021-01-01T00:00:00Z", "month", "+01:00"), ok(0i64)),
        (between("2020-12-31T23:59:59.999Z", "2021-01-01T00:00:00Z", "second", "UTC"), ok(1i64)),
        (between("1969-12-31T23:59:59.999Z", "1970-01-01T00:00:00.001Z", "millisecond", "UTC"), ok(2i64)),
        // A repeated hour, and one with an offset of half an hour.
        (between("2020-10-25T00:30:00Z", "2020-10-25T01:30:00Z", "hour", "Europe/Berlin"), ok(1i64)),
        (between("2020-10-25T00:30:00Z", "2020-10-25T01:30:00Z", "minute", "Europe/Berlin"), ok(60i64)),
        (between("2020-10-25T00:20:00Z", "2020-10-25T00:40:00Z", "hour", "+05:30"), ok(1i64)),
        (weeks("2021-01-24T18:23:36Z", "2021-01-25T02:23:36Z", "MONDAY".into()), ok(1i64)),
        (weeks("2021-01-24T18:23:36Z", "2021-01-25T02:23:36Z", "sun".into()), ok(0i64)),
        (weeks("2021-01-24T18:23:36Z", "2021-01-25T02:23:36Z", Bson::Null), ok(Bson::Null)),
        (weeks("2021-01-24T18:23:36Z", "2021-01-25T02:23:36Z", 1.into()), Err(5_439_015)),
        (weeks("2021-01-24T18:23:36Z", "2021-01-25T02:23:36Z", "FRIDIE".into()), Err(5_439_016)),
        (
            bson!({"$dateDiff": {"startDate": far(0), "endDate": far(0), "unit": "hour", "startOfWeek": 1}}),
            ok(0i64),
        ),
        (bson!({"$dateDiff": {"startDate": "", "endDate": null, "unit": "epoch"}}), ok(Bson::Null)),
        (
            bson!({"$dateDiff": {"startDate": far(i64::MIN), "endDate": far(i64::MAX), "unit": "millisecond"}}),
            Err(5_166_308),
        ),
        (bson!({"$dateDiff": {"startDate": "", "endDate": far(0), "unit": "hour"}}), Err(5_166_307)),
        (bson!({"$dateDiff": {"startDate": far(0), "endDate": 1, "unit": "hour"}}), Err(5_166_307)),
        (bson!({"$dateDiff": {"startDate": far(0), "endDate": far(0), "unit": 5}}), Err(5_439_013)),
        (bson!({"$dateDiff": {"startDate": far(0), "endDate": far(0), "unit": "decade"}}), Err(9)),
        (bson!({"$dateDiff": {"startDate": far(0), "endDate": far(0)}}), Err(5_166_305)),
        (bson!({"$dateDiff": {"startDate": far(0), "unit": "day"}}), Err(5_166_304)),
        (bson!({"$dateDiff": {"endDate": far(0), "unit": "day"}}), Err(5_166_303)),
        (bson!({"$dateDiff": {"end": far(0)}}), Err(5_166_302)),
        (bson!({"$dateDiff": []}), Err(5_166_301)),
    ]);
}

#[test]
fn truncating() {
    let truncate = |text: &str, unit: &str, size: Bson, zone: &str| bson!({"$dateTrunc": {"date": date(text), "unit": unit, "binSize": size, "timezone": zone}});
    let some = date("2020-11-01T18:23:36Z");
    let decimal: bson::Decimal128 = "15".parse().unwrap();
    check([
        (truncate("2020-11-01T18:23:36Z", "hour", 2.into(), "UTC"), at("2020-11-01T18:00:00Z")),
        (truncate("2021-12-01T18:23:36Z", "hour", 4.into(), "America/New_York"), at("2021-12-01T17:00:00Z")),
        (truncate("2020-01-30T18:59:00Z", "minute", decimal.into(), "UTC"), at("2020-01-30T18:45:00Z")),
        (truncate("1999-12-31T18:59:00Z", "day", 2i64.into(), "UTC"), at("1999-12-30T00:00:00Z")),
        (truncate("2020-07-30T23:30:00Z", "day", 1.into(), "Europe/Berlin"), at("2020-07-30T22:00:00Z")),
        (truncate("2020-05-30T23:30:00Z", "month", 5.into(), "UTC"), at("2020-01-01T00:00:00Z")),
        (truncate("1999-05-30T23:30:00Z", "quarter", 1.into(), "UTC"), at("1999-04-01T00:00:00Z")),
        (truncate("1999-05-30T23:30:00Z", "year", 10.into(), "UTC"), at("1990-01-01T00:00:00Z")),
        (
            bson!({"$dateTrunc": {"date": date("2021-02-15T18:23:36Z"), "unit": "week"}}),
            at("2021-02-14T00:00:00Z"),
        ),
        (
            bson!({"$dateTrunc": {"date": date("2000-01-30T18:00:00Z"), "unit": "week", "binSize": 2,
                "timezone": "America/New_York", "startOfWeek": "mon"}}),
            at("2000-01-17T05:00:00Z"),
        ),
        (bson!({"$dateTrunc": {"date": &some, "unit": "week", "startOfWeek": null}}), ok(Bson::Null)),
        (
            bson!({"$dateTrunc": {"date": &some, "unit": "year", "startOfWeek": 1}}),
            at("2020-01-01T00:00:00Z"),
        ),
        (bson!({"$dateTrunc": {"date": "$none", "unit": "H"}}), ok(Bson::Null)),
        (bson!({"$dateTrunc": {"date": &some, "unit": "hour", "binSize": "$none"}}), ok(Bson::Null)),
        (truncate("2020-11-01T18:23:36Z", "hour", "1".into(), "UTC"), Err(5_439_017)),
        (truncate("2020-11-01T18:23:36Z", "hour", 2.5.into(), "UTC"), Err(5_439_017)),
        (truncate("2020-11-01T18:23:36Z", "hour", 0.into(), "UTC"), Err(5_439_018)),
        (truncate("1999-11-01T18:23:36Z", "year", i64::MAX.into(), "UTC"), Err(5_439_006)),
        (truncate("1999-11-01T18:23:36Z", "year", 1_000_000_000.into(), "UTC"), Err(5_976_500)),
        (truncate("1999-11-01T18:23:36Z", "hour", i64::MAX.into(), "UTC"), Err(5_439_002)),
        (bson!({"$dateTrunc": {"date": "a", "unit": "hour"}}), Err(5_166_307)),
        (bson!({"$dateTrunc": {"date": &some, "unit": 1}}), Err(5_439_013)),
        (bson!({"$dateTrunc": {"date": &some, "unit": "century"}}), Err(9)),
        (bson!({"$dateTrunc": {"date": &some, "unit": "week", "startOfWeek": 1}}), Err(5_439_015)),
        (bson!({"$dateTrunc": {"date": &some, "unit": "week", "startOfWeek": "a"}}), Err(5_439_016)),
        (bson!({"$dateTrunc": {"date": &some, "unit": "hour", "timezone": 1}}), Err(40517)),
        (bson!({"$dateTrunc": {"date": &some}}), Err(5_439_010)),
        (bson!({"$dateTrunc": {"unit": "week"}}), Err(5_439_009)),
        (bson!({"$dateTrunc": {"endDate": 1}}), Err(5_439_008)),
        (bson!({"$dateTrunc": "A"}), Err(5_439_007)),
    ]);
}

#[test]
fn to_string() {
    let write = |text: &str, format: &str, zone: &str| bson!({"$dateToString": {"date": date(text), "format": format, "timezone": zone}});
    let some = date("2017-01-04T15:08:51.911Z");
    check([
        (
            write("2017-07-04T14:56:42.911Z", "%Y-%m-%d %H:%M:%S %z (%Z minutes)", "Asia/Kathmandu"),
            ok("2017-07-04 20:41:42 +0545 (345 minutes)"),
        ),
        (write("2017-07-04T14:56:42.911Z", "%z %Z", "America/New_York"), ok("-0400 -240")),
        (
            write("2017-01-01T15:08:51.911Z", "Natural: %Y-W%w-%U, ISO: %G-W%u-%V", "UTC"),
            ok("Natural: 2017-W1-01, ISO: 2016-W7-52"),
        ),
        (write("1900-12-31T23:59:59Z", "%V-%G", "UTC"), ok("01-1901")),
        (write("2017-07-04T14:56:42.011Z", "%b (%B) %j%% .%L é", "UTC"), ok("Jul (July) 185% .011 é")),
        (write("0099-07-04T14:56:42.011Z", "%Y", "UTC"), ok("0099")),
        (bson!({"$dateToString": {"date": &some}}), ok("2017-01-04T15:08:51.911Z")),
        (
            bson!({"$dateToString": {"date": &some, "timezone": "America/New_York"}}),
            ok("2017-01-04T10:08:51.911"),
        ),
        (bson!({"$dateToString": {"date": &some, "format": "$none"}}), ok(Bson::Null)),
        (bson!({"$dateToString": {"date": &some, "timezone": null, "onNull": 1}}), ok(Bson::Null)),
        (bson!({"$dateToString": {"date": "$none"}}), ok(Bson::Null)),
        (bson!({"$dateToString": {"date": "$none", "onNull": "$text"}}), ok("text")),
        (bson!({"$dateToString": {"date": "$none", "onNull": "$$REMOVE"}}), ok(Bson::Undefined)),
        // Evaluated only if needed.
        (bson!({"$dateToString": {"date": &some, "format": "%Y", "onNull": {"$year": 5}}}), ok("2017")),
        (bson!({"$dateToString": {"date": DateTime::MAX, "format": "%Y"}}), Err(18537)),
        (bson!({"$dateToString": {"date": null, "format": 5}}), Err(18533)),
        (bson!({"$dateToString": {"date": 42}}), Err(16006)),
        (bson!({"$dateToString": {"date": null, "timezone": 5}}), Err(40517)),
        (write("2017-07-04T14:56:42.911Z", "%", "UTC"), Err(18535)),
        (write("2017-07-04T14:56:42.911Z", "%n", "UTC"), Err(18536)),
        (bson!({"$dateToString": {"format": "%Y"}}), Err(18628)),
        (bson!({"$dateToString": {"day": 1}}), Err(18534)),
        (bson!({"$dateToString": &some}), Err(18629)),
    ]);
}

#[test]
fn from_string() {
    let read = |text: &str, format: &str| bson!({"$dateFromString": {"dateString": text, "format": format}});
    let zoned = |text: &str, zone: &str| bson!({"$dateFromString": {"dateString": text, "timezone": zone}});
    check([
        (read("2017-07-04T11:56:02.81Z", "%Y-%m-%dT%H:%M:%S.%LZ"), at("2017-07-04T11:56:02.810Z")),
        (read("05*12*1988", "%d*%m*%Y"), at("1988-12-05T00:00:00Z")),
        (read("1992 % 04 % 26", "%Y %% %m %% %d"), at("1992-04-26T00:00:00Z")),
        (read("4/26/1992:+0445", "%m/%d/%Y:%z"), at("1992-04-25T19:15:00Z")),
        (read("4/26/1992:+285", "%m/%d/%Y:%Z"), at("1992-04-25T19:15:00Z")),
        (read("2017-07-14T12:02:44.771 CEST", "%Y-%m-%dT%H:%M:%S.%L%z"), at("2017-07-14T10:02:44.771Z")),
        (read("4 July 2017", "%d %B %Y"), at("2017-07-04T00:00:00Z")),
        (read("2017 185", "%Y %j"), at("2017-07-04T00:00:00Z")),
        (read("2017", "%G"), at("2017-01-02T00:00:00Z")),
        (read("2017, Day 5", "%G, Day %u"), at("2017-01-06T00:00:00Z")),
        (read("53.7.2017", "%V.%u.%G"), at("2018-01-07T00:00:00Z")),
        (read("1.1.1", "%V.%u.%G"), at("0001-01-01T00:00:00Z")),
        (zoned("2017-07-04T11:56.02", "Europe/London"), at("2017-07-04T10:56:02Z")),
        (zoned("1960-07-10T12:35:37.513", "America/New_York"), at("1960-07-10T16:35:37.513Z")),
        (zoned("2017-07-04T11:56:02Z", "UTC"), at("2017-07-04T11:56:02Z")),
        (zoned("2017-07-12T22:23:55Z", "Europe/Amsterdam"), Err(241)),
        (zoned("2017-07-12T22:23:55 GMT+02:00", "Europe/Amsterdam"), Err(241)),
        (read("2018-01", "%Y-%m-%d"), Err(241)),
        (read("2018-01", "%Y"), Err(241)),
        (read("1992-26-04", "Y-d-m"), Err(241)),
        (read("ISO Day 6", "ISO Day %u"), Err(241)),
        (read("12/31/2018", "%m/%d/%G"), Err(241)),
        (read("12/31/2018", "%m/%d\0/%Y"), Err(241)),
        (read("1992", "%n"), Err(18536)),
        (bson!({"$dateFromString": {"dateString": "$none"}}), ok(Bson::Null)),
        (bson!({"$dateFromString": {"dateString": "$none", "onNull": 1, "format": null}}), ok(1)),
        (
            bson!({"$dateFromString": {"dateString": "2017-07-04", "format": "$none", "onNull": 1}}),
            ok(Bson::Null),
        ),
        (bson!({"$dateFromString": {"dateString": "2017-07-04", "timezone": null}}), ok(Bson::Null)),
        (bson!({"$dateFromString": {"dateString": 5}}), Err(241)),
        (bson!({"$dateFromString": {"dateString": 5, "onError": "$text"}}), ok("text")),
        (bson!({"$dateFromString": {"dateString": "x", "onError": null}}), ok(Bson::Null)),
        (bson!({"$dateFromString": {"dateString": "x", "format": "%n", "onError": 1}}), Err(18536)),
        (bson!({"$dateFromString": {"dateString": "x", "timezone": "x", "onError": 1}}), Err(40485)),
        (bson!({"$dateFromString": {"dateString": "x", "format": 5}}), Err(40684)),
        (bson!({"$dateFromString": {"unknown": 5}}), Err(40541)),
        (bson!({"$dateFromString": {"format": "%Y"}}), Err(40542)),
        (bson!({"$dateFromString": "x"}), Err(40540)),
    ]);
}
