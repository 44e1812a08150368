use std::assert_matches;

use bson::oid::ObjectId;
use bson::spec::BinarySubtype;
use bson::{Binary, Bson, DateTime, Decimal128, Document, JavaScriptCodeWithScope, Timestamp, doc};

use super::*;

/// A document with the limits of every type, as far as relaxed JSON can distinguish them.
fn every_type() -> Document {
    let mut document = doc! {
        "_id": ObjectId::from_bytes([7; 12]),
        "z": 1, "a": 1_i64 << 60, "least": i64::MIN, "most": i64::MAX, "least32": i32::MIN, "most32": i32::MAX,
        "double": 1.0, "tiny": 5e-324, "huge": f64::MAX, "zero": -0.0, "exact": 0.1 + 0.2, "third": 1.0 / 3.0,
        "infinite": f64::INFINITY, "endless": f64::NEG_INFINITY, "nan": f64::NAN,
        "text": "é\n\"\0\u{1f600}", "empty": "", "yes": true, "null": Bson::Null,
        "none": [], "nested": { "y": [1, { "b": 2, "a": 3 }], "x": {} },
        "stamp": Timestamp { time: 0, increment: 0 }, "last": Timestamp { time: u32::MAX, increment: u32::MAX },
        "min": Bson::MinKey, "max": Bson::MaxKey, "undefined": Bson::Undefined,
        "symbol": Bson::Symbol("s".into()), "code": Bson::JavaScriptCode("f()".into()),
        "scoped": JavaScriptCodeWithScope { code: "f()".into(), scope: doc! { "x": 1_i64 << 40, "d": DateTime::MAX } },
        "id": bson::Uuid::from_bytes([9; 16]),
    };
    // Around the years 1970, 1 and 9999, and the limits of BSON.
    for millis in [
        0,
        -1,
        -62_135_596_800_000,
        -62_135_596_800_001,
        253_402_300_799_999,
        253_402_300_800_000,
        i64::MIN,
        i64::MAX,
    ] {
        document.insert(format!("date {millis}"), DateTime::from_millis(millis));
    }
    for subtype in [0, 1, 2, 3, 4, 5, 6, 7, 9, 0x80, 0xff] {
        let bytes = vec![0xab; 16];
        document.insert(format!("binary {subtype}"), Binary { subtype: BinarySubtype::from(subtype), bytes });
    }
    document.insert("no bytes", Binary { subtype: BinarySubtype::Generic, bytes: vec![] });
    for decimal in [
        "0",
        "-0",
        "0.00",
        "1.50",
        "-1.5E+3",
        "9.999999999999999999999999999999999E+6144",
        "1E-6176",
        "Infinity",
        "-Infinity",
        "NaN",
        "0E+6111",
    ] {
        document.insert(format!("decimal {decimal}"), decimal.parse::<Decimal128>().unwrap());
    }
    for (pattern, options) in [("", ""), ("^a/\\d\"", "imsx")] {
        let value = serde_json::json!({ "$regularExpression": { "pattern": pattern, "options": options } });
        document.insert(format!("pattern {options}"), Bson::try_from(value).unwrap());
    }
    let pointer = serde_json::json!({ "$dbPointer": { "$ref": "d.c", "$id": { "$oid": "07".repeat(12) } } });
    document.insert("pointer", Bson::try_from(pointer).unwrap());
    document
}

#[test]
fn every_type_at_both_ends_survives_both_forms() {
    for canonical in [true, false] {
        let line = to_line(every_type(), canonical);
        let back = parse_document("it", &line).unwrap();
        for ((name, expected), (_, found)) in every_type().iter().zip(&back) {
            let bytes = |value: &Bson| doc! { "v": value.clone() }.to_vec().unwrap();
            // Relaxed JSON doesn't distinguish longs from ints, so a small long would be parsed as an int.
            assert_eq!(bytes(expected), bytes(found), "{name}, canonical: {canonical}, {found}");
        }
        assert_eq!(back.to_vec().unwrap(), every_type().to_vec().unwrap());
    }
}

#[test]
fn canonical_keeps_longs_and_doubles_that_would_fit_less() {
    let document = doc! { "long": 1_i64, "double": 3.0, "stamp": Timestamp { time: 1, increment: 2 } };
    let back = parse_document("it", &to_line(document.clone(), true)).unwrap();
    assert_eq!(back.to_vec().unwrap(), document.to_vec().unwrap());
}

#[test]
fn dates_are_shown_as_they_are() {
    let shown = |millis| to_line(DateTime::from_millis(millis), false);
    assert_eq!(shown(1_700_000_000_123), r#"{"$date":"2023-11-14T22:13:20.123Z"}"#);
    assert_eq!(shown(253_402_300_799_999), r#"{"$date":"9999-12-31T23:59:59.999Z"}"#);
    assert_eq!(shown(253_402_300_800_000), r#"{"$date":{"$numberLong":"253402300800000"}}"#);
    assert_eq!(shown(-1), r#"{"$date":{"$numberLong":"-1"}}"#);
    let line = to_line(doc! { "z": 1, "a": 1_i64 << 60, "double": 1.0, "x": f64::NAN }, false);
    assert_eq!(line, r#"{"z":1,"a":1152921504606846976,"double":1.0,"x":{"$numberDouble":"NaN"}}"#);
}

/// A text with random doubles, and its values as the released version parsed them.
#[test]
fn doubles_are_read_to_the_last_bit() {
    let mut bits = 0x9e37_79b9_7f4a_7c15_u64;
    for _ in 0..20_000 {
        bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let number = f64::from_bits(bits);
        if number.is_finite() {
            let back = parse_document("it", &to_line(doc! { "x": number }, false)).unwrap();
            assert_eq!(back.get_f64("x").unwrap().to_bits(), number.to_bits(), "{number:e}");
        }
    }
}

#[test]
fn no_number_is_rounded() {
    // Strings and other numbers come first, which must not be taken for the number's text.
    let read = |number: &str| {
        let text = format!(r#"{{"1": "2\\", "3\"4": [-5, 6.5e1, true, "7"]}} {{"n": {number}}}"#);
        parse_documents("it", &text, Use::Data).map(|documents| documents[1].get("n").unwrap().clone())
    };
    for number in [
        "18446744073709551615",
        "9223372036854775808",
        "-9223372036854775809",
        "100000000000000000000",
        "1234567890123456789012345678901234",
        "9007199254740993.0",
        "12345678901234567890.12",
        "0.12345678901234567890123",
        "1e-999",
    ] {
        assert_eq!(read(number).unwrap(), Bson::Decimal128(number.parse().unwrap()), "{number}");
    }
    for number in ["0.1", "-0", "0.0", "1e20", "5e-324", "0.10000000000000001", "1.000000000000000056e-01"] {
        assert_eq!(read(number).unwrap(), Bson::Double(number.parse().unwrap()), "{number}");
    }
    assert_eq!(read("9223372036854775807").unwrap(), Bson::Int64(i64::MAX));
    assert_eq!(read(r#"{"$numberDouble": 18446744073709551615}"#).unwrap(), Bson::Double(2_f64.powi(64)));
    let message = read("12345678901234567890123456789012345").unwrap_err().to_string();
    assert!(message.contains("can't be stored without rounding: put it in quotes"), "{message}");
}

#[test]
fn older_tools_are_understood() {
    let date = DateTime::from_millis(1_700_000_000_000);
    let binary =
        |subtype: u8, bytes: &[u8]| Binary { subtype: BinarySubtype::from(subtype), bytes: bytes.to_vec() };
    for (text, expected) in [
        (r#"{"$date": "2023-11-14T22:13:20.000+0000"}"#, Bson::from(date)),
        (r#"{"$date": 1700000000000}"#, date.into()),
        (r#"{"$date": {"$numberLong": 1700000000000}}"#, date.into()),
        (r#"{"$binary": "AP8=", "$type": "00"}"#, binary(0, &[0, 255]).into()),
        (r#"{"$type": "80", "$binary": "AP8"}"#, binary(0x80, &[0, 255]).into()),
        (r#"{"$binary": "", "$type": 5}"#, binary(5, &[]).into()),
        (r#"{"$binary": {"base64": "AP8=", "subType": "0"}}"#, binary(0, &[0, 255]).into()),
        (r#"{"$numberLong": 5}"#, 5_i64.into()),
        (r#"{"$undefined": true}"#, Bson::Undefined),
    ] {
        let text = format!(r#"{{"a": {text}}}"#);
        assert_eq!(parse_document("it", &text).unwrap(), doc! { "a": expected }, "{text}");
    }
    let old = r#"{"a": {"$regex": "^a", "$options": "i"}}"#;
    let [stored] = &parse_documents("it", old, Use::Data).unwrap()[..] else { panic!() };
    assert_matches!(stored.get("a"), Some(Bson::RegularExpression(_)));
    // In a filter these are operators.
    assert_eq!(parse_document("it", old).unwrap(), doc! { "a": { "$regex": "^a", "$options": "i" } });
}

#[test]
fn a_name_that_stands_twice_is_refused() {
    for text in [
        r#"{"$set": {"a": 1}, "$set": {"b": 2}}"#,
        r#"{"a": {"b": 1, "c": 2, "b": 1}}"#,
        r#"{"a": [{"b": 1, "b": 2}]}"#,
        r#"{"a": 1, "\u0061": 2}"#,
        r#"{"a": {"$date": 1, "$date": 2}}"#,
        r#"{"a": {"$code": "", "$scope": {"x": 1, "x": 1}}}"#,
    ] {
        let message = parse_document("the update", text).unwrap_err().to_string();
        assert!(message.contains("duplicate name") || message.contains("next to $date"), "{message}");
        assert!(parse_documents("it", text, Use::Data).is_err());
        assert!(parse_array("it", &format!("[{text}]")).is_err());
    }
    let message = parse_document("the update", r#"{"$set": 1, "$set": 2}"#).unwrap_err().to_string();
    assert!(
        message.contains("the update: duplicate name '$set' in an object at line 1 column 18"),
        "{message}"
    );
    // Not in one object.
    assert!(parse_document("it", r#"{"a": {"a": {"a": [{"a": 1}, {"a": 1}]}}}"#).is_ok());
}

#[test]
fn several_documents_come_one_after_the_other_or_in_an_array() {
    let two = [doc! { "a": 1 }, doc! { "b": 2 }];
    for text in ["{\"a\":1}\n{\"b\":2}\n", "[{\"a\":1},{\"b\":2}]", "{\"a\":1} [ {\"b\":2} ]"] {
        assert_eq!(parse_documents("it", text, Use::Data).unwrap(), two, "{text}");
    }
}

#[test]
fn what_is_no_document_is_refused_with_its_reason() {
    for (text, why) in [
        ("{", "invalid JSON"),
        ("", "it is empty"),
        ("{} {}", "expected one JSON value"),
        ("7", "a number"),
        ("[]", "an array"),
        (r#"{"a": {"$oid": "xyz"}}"#, "24 hexadecimal digits"),
        (r#"{"a": {"$date": true}}"#, "with a time zone"),
        (r#"{"a": {"$date": "2023-11-14"}}"#, "with a time zone"),
        (r#"{"a": {"$numberInt": "2147483648"}}"#, "between -2^31 and"),
        (r#"{"a": {"$binary": "AP8="}}"#, "subType"),
        (r#"{"a": {"$oid": "070707070707070707070707", "b": 1}}"#, "'b' is not allowed next to"),
        (r#"{"a": {"$timestamp": {"t": -1, "i": 1}}}"#, "1700000000"),
        (r#"{"_id": ObjectId("070707070707070707070707")}"#, "expected value at line 1 column 9"),
        ("{a: 1}", "key must be a string at line 1 column 2"),
        ("{\"a\": 1,}", "trailing comma"),
        (r#"{"a": "\ud83d"}"#, "hex escape"),
    ] {
        let failure = parse_document("the filter", text).unwrap_err();
        assert_eq!(failure.exit_status(), 2);
        let message = failure.to_string();
        assert!(message.contains("the filter") && message.contains(why), "{text}: {message}");
    }
    assert!(parse_documents("it", " ", Use::Data).is_err());
}
