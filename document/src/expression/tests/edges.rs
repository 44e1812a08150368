//! Numbers at the limits of their types. `$add` and `$multiply` process the arguments in order, as MongoDB's do
//! (`AddState`, `MultiplyState`): past an int64 they continue with a double, of which a decimal takes 15 digits.

use super::*;

const INFINITY: f64 = f64::INFINITY;
/// 2^63, the first double past an int64.
const PAST_LONG: f64 = 9_223_372_036_854_775_808.0;

#[test]
fn sums() {
    let large = "1000000000000000000000000000000000";
    check([
        (bson!({"$add": [i32::MIN, -1]}), bson!(-2_147_483_649i64)),
        (bson!({"$add": [i64::MAX, 1, -1]}), bson!(PAST_LONG)),
        (bson!({"$add": [i64::MAX, 1]}), bson!(PAST_LONG)),
        (bson!({"$add": [i64::MIN, -1]}), bson!(-PAST_LONG)),
        (bson!({"$add": [i64::MAX, 1, dec("1")]}), dec("9223372036854780001")),
        (bson!({"$add": [dec("1"), i64::MAX, 1]}), dec("9223372036854775809")),
        (bson!({"$add": [dec(large), dec("0.4"), dec("0.4")]}), dec(large)),
        // These lose no digits.
        (bson!({"$sum": [dec(large), dec("0.4"), dec("0.4")]}), dec("1000000000000000000000000000000001")),
        (bson!({"$sum": [dec("1E+40"), dec("0.1"), dec("-1E+40")]}), dec("0.1")),
        (bson!({"$avg": [dec("1E+40"), dec("0.1"), dec("-1E+40"), dec("0.3")]}), dec("0.1")),
        (bson!({"$add": [0.1, 0.2, 0.3]}), bson!(0.6000000000000001)),
        (bson!({"$sum": [0.1, 0.2, 0.3]}), bson!(0.6)),
        (bson!({"$add": [1e300, 1.0, -1e300]}), bson!(0.0)),
        (bson!({"$add": [f64::MAX, f64::MAX]}), bson!(INFINITY)),
        (bson!({"$add": [INFINITY, -INFINITY]}), bson!(f64::NAN)),
        (bson!({"$add": [INFINITY, 1, dec("2")]}), dec("Infinity")),
        (bson!({"$add": [dec("Infinity"), -INFINITY]}), dec("NaN")),
        (bson!({"$add": [f64::NAN, dec("1")]}), dec("NaN")),
        (bson!({"$add": [dec("9E+6144"), dec("9E+6144")]}), dec("Infinity")),
        (bson!({"$add": [-0.0, -0.0]}), bson!(0.0)),
        (bson!({"$subtract": [i64::MIN, i64::MIN]}), bson!(0i64)),
        (bson!({"$subtract": [i64::MIN, dec("1")]}), dec("-9223372036854775809")),
        (bson!({"$subtract": [dec("1E-6176"), dec("1E-6176")]}), dec("0E-6176")),
    ]);
}

/// Values before the date are summed first, and then rounded to whole milliseconds; later ones are rounded
/// individually.
#[test]
fn dates_and_numbers() {
    check([
        (bson!({"$add": ["$date", 0.4, 0.4]}), date(1000)),
        (bson!({"$add": [0.4, 0.4, "$date"]}), date(1001)),
        (bson!({"$add": [-0.6, "$date", dec("0.6")]}), date(1000)),
        (bson!({"$add": [i64::MAX, -i64::MAX, 1, date(i64::MAX - 1)]}), date(i64::MAX)),
        (bson!({"$subtract": [date(i64::MIN), i64::MIN]}), date(0)),
        (bson!({"$subtract": [date(-1), date(i64::MIN)]}), bson!(i64::MAX)),
    ]);
    check_errors([
        (bson!({"$add": [date(i64::MAX), 1]}), 15),
        (bson!({"$add": [date(i64::MAX - 1), i64::MAX, -i64::MAX]}), 15),
        (bson!({"$add": ["$date", INFINITY]}), 15),
        (bson!({"$add": [dec("NaN"), "$date"]}), 15),
        (bson!({"$add": ["$date", 1, "$date"]}), 16612),
        (bson!({"$subtract": [date(i64::MIN), 1]}), 15),
    ]);
}

#[test]
fn products_quotients_and_remainders() {
    check([
        (bson!({"$multiply": [i32::MIN, -1]}), bson!(2_147_483_648i64)),
        (bson!({"$multiply": [i64::MIN, -1]}), bson!(PAST_LONG)),
        (bson!({"$multiply": [i64::MAX, 2, dec("1")]}), dec("1.84467440737096E+19")),
        (bson!({"$multiply": [dec("0.5"), i64::MAX, 2]}), dec("9223372036854775807.0")),
        (bson!({"$multiply": [0, INFINITY]}), bson!(f64::NAN)),
        (bson!({"$multiply": [-1, 0.0]}), bson!(-0.0)),
        (bson!({"$multiply": [dec("9E+6144"), 10]}), dec("Infinity")),
        (bson!({"$multiply": [dec("1E-6176"), dec("0.1")]}), dec("0E-6176")),
        (bson!({"$divide": [i64::MIN, -1]}), bson!(PAST_LONG)),
        (bson!({"$divide": [i64::MAX, dec("1")]}), dec("9223372036854775807")),
        (bson!({"$divide": [1, INFINITY]}), bson!(0.0)),
        (bson!({"$divide": [INFINITY, INFINITY]}), bson!(f64::NAN)),
        (bson!({"$divide": [-1, dec("Infinity")]}), dec("-0E-6176")),
        (bson!({"$mod": [i64::MIN, -1]}), bson!(0i64)),
        (bson!({"$mod": [-13, 9]}), bson!(-4)),
        // The type is the larger of the two (MongoDB 7.2 and later).
        (bson!({"$mod": [7, 4.0]}), bson!(3.0)),
        (bson!({"$mod": [INFINITY, 2]}), bson!(f64::NAN)),
        (bson!({"$mod": [5, INFINITY]}), bson!(5.0)),
        (bson!({"$mod": [-4.0, 2]}), bson!(-0.0)),
        (bson!({"$mod": [dec("1E+6000"), 7]}), dec("1")),
    ]);
    check_errors([
        (bson!({"$divide": [1, -0.0]}), 2),
        (bson!({"$divide": [INFINITY, dec("-0E+10")]}), 2),
        (bson!({"$mod": [1, -0.0]}), 16610),
    ]);
}

#[test]
fn rounding_to_places() {
    check([
        (bson!({"$round": -0.4}), bson!(-0.0)),
        (bson!({"$trunc": -0.9}), bson!(-0.0)),
        (bson!({"$ceil": -0.9}), bson!(-0.0)),
        (bson!({"$round": f64::NAN}), bson!(f64::NAN)),
        (bson!({"$trunc": [-INFINITY, 5]}), bson!(-INFINITY)),
        // The values of MongoDB's manual, "$round".
        (bson!({"$round": [19.25, 1]}), bson!(19.2)),
        (bson!({"$round": [-45.39, 1]}), bson!(-45.4)),
        (bson!({"$round": [0.05, 1]}), bson!(0.1)),
        (bson!({"$round": [f64::MAX, -20]}), bson!(f64::MAX)),
        (bson!({"$trunc": [5e-324, 100]}), bson!(0.0)),
        (bson!({"$round": [i32::MIN, -1]}), bson!(-2_147_483_650i64)),
        (bson!({"$trunc": [i64::MIN, -1]}), bson!(-9_223_372_036_854_775_800i64)),
        (bson!({"$trunc": [i64::MAX, -19]}), bson!(0i64)),
        (bson!({"$round": [dec("2.5"), 0]}), dec("2")),
        (bson!({"$round": [dec("-3.5"), 0]}), dec("-4")),
        (bson!({"$round": [dec("0.5"), 0]}), dec("0")),
        (bson!({"$floor": dec("-1E-6176")}), dec("-1")),
        (bson!({"$floor": dec("-Infinity")}), dec("-Infinity")),
    ]);
    check_errors([(bson!({"$round": [i64::MIN, -1]}), 51080)]);
}

#[test]
fn equality_and_order_across_types() {
    let ninth = (1i64 << 53) + 1;
    check([
        (bson!({"$eq": [-0.0, dec("0E+10")]}), bson!(true)),
        (bson!({"$eq": [f64::NAN, dec("NaN")]}), bson!(true)),
        (bson!({"$eq": [INFINITY, dec("Infinity")]}), bson!(true)),
        (bson!({"$cmp": [f64::NAN, -INFINITY]}), bson!(-1)),
        (bson!({"$cmp": [ninth, ninth as f64]}), bson!(1)),
        (bson!({"$cmp": [i64::MAX, PAST_LONG]}), bson!(-1)),
        (bson!({"$cmp": [0.1, dec("0.1")]}), bson!(1)),
        (bson!({"$cmp": [dec("1E+400"), f64::MAX]}), bson!(1)),
        (bson!({"$in": [dec("NaN"), [1, f64::NAN]]}), bson!(true)),
        (bson!({"$indexOfArray": [[1, 0.0], dec("-0")]}), bson!(1)),
        (bson!({"$setUnion": [[f64::NAN, -0.0, 1], [dec("NaN"), 0, 1i64]]}), bson!([f64::NAN, -0.0, 1])),
        (bson!({"$max": [f64::NAN, -INFINITY]}), bson!(-INFINITY)),
        (bson!({"$min": [f64::NAN, -INFINITY]}), bson!(f64::NAN)),
        (
            bson!({"$sortArray": {"input": [dec("NaN"), 1, -INFINITY, dec("-1E+6000"), i64::MIN], "sortBy": 1}}),
            bson!([dec("NaN"), -INFINITY, dec("-1E+6000"), i64::MIN, 1]),
        ),
    ]);
}

#[test]
fn texts_of_the_ends() {
    for (value, text) in [
        (bson!(i64::MIN), "-9223372036854775808"),
        (bson!(f64::MAX), "1.7976931348623157e+308"),
        (bson!(5e-324), "5e-324"),
        (bson!(-0.0), "-0"),
        (dec("-0"), "-0"),
        (dec("0E-6176"), "0E-6176"),
        (dec("1E+3"), "1E+3"),
        (dec("0.000001"), "0.000001"),
        (dec("0.0000001"), "1E-7"),
        (dec("9.999999999999999999999999999999999E+6144"), "9.999999999999999999999999999999999E+6144"),
        (dec("-Infinity"), "-Infinity"),
    ] {
        check([(bson!({"$toString": value.clone()}), bson!(text))]);
        // And back: a decimal has the same digits, a double the same bits.
        let back = if matches!(value, Bson::Decimal128(_)) { "$toDecimal" } else { "$toDouble" };
        if !matches!(value, Bson::Int64(_)) {
            check([(bson!({back: text}), value)]);
        }
    }
}

/// Years before 1 and after 9999. The calendar repeats after 400 years, so the year 0 equals 2000.
#[test]
fn far_dates() {
    let year_0 = date(-62_167_219_200_000);
    let year_1 = date(-62_135_596_800_000);
    let last = date(253_402_300_799_999);
    let year_10000 = date(253_402_300_800_000);
    check([
        (bson!({"$year": year_0.clone()}), bson!(0)),
        (bson!({"$year": date(-62_167_219_200_001)}), bson!(-1)),
        (bson!({"$year": year_10000.clone()}), bson!(10_000)),
        (bson!({"$dayOfYear": date(-62_135_596_800_001)}), bson!(366)),
        (bson!({"$dayOfWeek": year_0.clone()}), bson!(7)),
        (bson!({"$isoWeekYear": year_0.clone()}), bson!(-1i64)),
        (bson!({"$isoWeek": year_0.clone()}), bson!(52)),
        (bson!({"$millisecond": date(i64::MIN)}), bson!(192)),
        (bson!({"$second": date(i64::MAX)}), bson!(55)),
        (bson!({"$toString": year_0.clone()}), bson!("0000-01-01T00:00:00.000Z")),
        (bson!({"$toString": last.clone()}), bson!("9999-12-31T23:59:59.999Z")),
        (bson!({"$dateToString": {"date": year_10000.clone(), "format": "%m-%d"}}), bson!("01-01")),
        (bson!({"$toLong": year_0.clone()}), bson!(-62_167_219_200_000i64)),
        (bson!({"$toDate": i64::MIN}), date(i64::MIN)),
        (bson!({"$toDate": "0001-01-01T00:00:00Z"}), year_1.clone()),
        (bson!({"$toDate": "9999-12-31T23:59:59.999Z"}), last.clone()),
        (
            bson!({"$dateAdd": {"startDate": last.clone(), "unit": "millisecond", "amount": 1}}),
            year_10000.clone(),
        ),
        (
            bson!({"$dateSubtract": {"startDate": year_1.clone(), "unit": "year", "amount": 1}}),
            year_0.clone(),
        ),
        (
            bson!({"$dateDiff": {"startDate": year_0.clone(), "endDate": year_10000.clone(), "unit": "year"}}),
            bson!(10_000i64),
        ),
        (
            bson!({"$dateDiff": {"startDate": date(i64::MIN), "endDate": date(i64::MAX), "unit": "day"}}),
            bson!(213_503_982_335i64),
        ),
        (bson!({"$dateTrunc": {"date": date(-62_135_596_800_001), "unit": "year"}}), year_0.clone()),
        (
            bson!({"$dateTrunc": {"date": year_10000.clone(), "unit": "year", "binSize": 300}}),
            date(247_090_953_600_000),
        ),
        (bson!({"$dateFromParts": {"year": 9999, "month": 13}}), year_10000.clone()),
        (bson!({"$dateFromParts": {"year": 1, "month": 0, "day": -334}}), year_0.clone()),
        (bson!({"$subtract": [year_10000.clone(), year_0.clone()]}), bson!(315_569_520_000_000i64)),
        (bson!({"$cmp": [date(i64::MIN), year_0.clone()]}), bson!(-1)),
    ]);
    check_errors([
        (bson!({"$toString": year_10000.clone()}), 18537),
        (bson!({"$toLower": date(i64::MIN)}), 18537),
        (bson!({"$dateToString": {"date": date(-62_167_219_200_001), "format": "%Y"}}), 18537),
        (bson!({"$toDate": "10000-01-01"}), 241),
        (bson!({"$dateFromParts": {"year": 10_000}}), 40523),
        (
            bson!({"$dateDiff": {"startDate": date(i64::MIN), "endDate": date(i64::MAX), "unit": "millisecond"}}),
            5_166_308,
        ),
        (bson!({"$dateAdd": {"startDate": date(i64::MAX), "unit": "day", "amount": 1}}), 5_166_406),
    ]);
}

/// They are one code point, four bytes, and two units of UTF-16, which are never counted.
#[test]
fn characters_beyond_the_basic_plane() {
    check([
        (bson!({"$strLenCP": "😀é𝄞"}), bson!(3)),
        (bson!({"$strLenBytes": "😀é𝄞"}), bson!(10)),
        (bson!({"$substrCP": ["a😀é𝄞b", 1, 3]}), bson!("😀é𝄞")),
        (bson!({"$substrCP": ["😀é", 1, i32::MAX]}), bson!("é")),
        (bson!({"$substrBytes": ["a😀é", 1, 4]}), bson!("😀")),
        (bson!({"$indexOfBytes": ["a😀é𝄞", "𝄞"]}), bson!(7)),
        (bson!({"$indexOfCP": ["a😀é𝄞", "𝄞"]}), bson!(3)),
        (bson!({"$split": ["a😀b😀", "😀"]}), bson!(["a", "b", ""])),
        (bson!({"$trim": {"input": "😀𝄞a😀", "chars": "𝄞😀"}}), bson!("a")),
        (bson!({"$replaceAll": {"input": "😀😀", "find": "😀", "replacement": "é"}}), bson!("éé")),
        (bson!({"$toUpper": "a😀𐐨"}), bson!("A😀𐐨")),
        (
            bson!({"$regexFind": {"input": "a😀é𝄞", "regex": "."}}),
            bson!({"match": "a", "idx": 0, "captures": []}),
        ),
        (
            bson!({"$regexFind": {"input": "a😀é𝄞", "regex": "𝄞"}}),
            bson!({"match": "𝄞", "idx": 3, "captures": []}),
        ),
        // They sort last by their bytes, but not by UTF-16.
        (bson!({"$cmp": ["😀", "\u{FFFD}"]}), bson!(1)),
        (bson!({"$strcasecmp": ["a😀", "A\u{FFFD}"]}), bson!(1)),
        (
            bson!({"$sortArray": {"input": ["😀", "\u{FFFD}", "é"], "sortBy": 1}}),
            bson!(["é", "\u{FFFD}", "😀"]),
        ),
    ]);
    check_errors([
        (bson!({"$substrBytes": ["😀", 1, 3]}), 28656),
        (bson!({"$substrBytes": ["😀", 0, 2]}), 28657),
    ]);
}
