use bson::{Binary, Bson, DateTime, Decimal128, Document, Regex, Timestamp, bson, oid::ObjectId};

use crate::expression::testing::{check, date};

fn ok(value: impl Into<Bson>) -> Result<Bson, i32> {
    Ok(value.into())
}

fn decimal(text: &str) -> Bson {
    text.parse::<Decimal128>().unwrap().into()
}

fn binary(subtype: u8, bytes: &[u8]) -> Bson {
    Binary { subtype: subtype.into(), bytes: bytes.to_vec() }.into()
}

/// Checks `$convert` from values to a type, and the corresponding short form.
fn check_to(target: &str, short: &str, cases: impl IntoIterator<Item = (Bson, Result<Bson, i32>)>) {
    for (input, expected) in cases {
        let input = bson!({"$literal": input});
        let short = Document::from_iter([(short.to_owned(), input.clone())]);
        check([
            (bson!({"$convert": {"input": &input, "to": target, "format": "auto"}}), expected.clone()),
            (short.into(), expected),
        ]);
    }
}

#[test]
fn to_numbers() {
    let half: f64 = 0.5;
    check_to(
        "int",
        "$toInt",
        [
            (1.9.into(), ok(1)),
            ((-1.9).into(), ok(-1)),
            (decimal("1.9"), ok(1)),
            (5i64.into(), ok(5)),
            (true.into(), ok(1)),
            ("-12".into(), ok(-12)),
            ("+12".into(), ok(12)),
            (binary(0, &[255, 255]), ok(-1)),
            (Bson::Null, ok(Bson::Null)),
            (2_147_483_648i64.into(), Err(241)),
            (2_147_483_648.0.into(), Err(241)),
            (2_147_483_647.5.into(), Err(241)),
            (decimal("2147483647.5"), ok(i32::MAX)),
            (binary(0, &[1, 0, 0, 0, 0, 0, 0, 0]), Err(241)),
            (f64::NAN.into(), Err(241)),
            (f64::INFINITY.into(), Err(241)),
            ("1.9".into(), Err(241)),
            ("".into(), Err(241)),
            (" 1".into(), Err(241)),
            ("0x1".into(), Err(241)),
            ("2147483648".into(), Err(241)),
            (date("1970-01-01T00:00:00Z"), Err(241)),
            (ObjectId::from_bytes([0; 12]).into(), Err(241)),
            (binary(0, &[1, 2, 3]), Err(241)),
        ],
    );
    check_to(
        "long",
        "$toLong",
        [
            (5.into(), ok(5i64)),
            (date("1969-12-31T23:59:59.999Z"), ok(-1i64)),
            ((-9_223_372_036_854_775_808.0).into(), ok(i64::MIN)),
            (9_223_372_036_854_775_808.0.into(), Err(241)),
            (decimal("9223372036854775807.9"), ok(i64::MAX)),
            (decimal("1E+30"), Err(241)),
            ("9223372036854775807".into(), ok(i64::MAX)),
            ("9223372036854775808".into(), Err(241)),
            (binary(0, &[1, 0, 0, 0, 0, 0, 0, 0]), ok(1i64)),
            (bson!([1]), Err(241)),
        ],
    );
    check_to(
        "double",
        "$toDouble",
        [
            (5.into(), ok(5.0)),
            (false.into(), ok(0.0)),
            (date("1970-01-01T00:00:00.123Z"), ok(123.0)),
            (decimal("0.5"), ok(half)),
            (decimal("1E+6000"), Err(241)),
            (decimal("-1E-320"), Err(241)),
            (decimal("0E-6000"), ok(0.0)),
            (decimal("Infinity"), ok(f64::INFINITY)),
            ("-5.5e3".into(), ok(-5500.0)),
            ("-Infinity".into(), ok(f64::NEG_INFINITY)),
            ("1e400".into(), Err(241)),
            ("-1.7976931348623157e308".into(), ok(f64::MIN)),
            // Too small for a nonzero double.
            ("1e-400".into(), Err(241)),
            ("5e-324".into(), ok(5e-324)),
            ("-0.00e5".into(), ok(-0.0)),
            ("1 ".into(), Err(241)),
            ("0x10".into(), Err(241)),
            (binary(0, &half.to_le_bytes()), ok(half)),
            (Regex { pattern: "a".try_into().unwrap(), options: "".try_into().unwrap() }.into(), Err(241)),
        ],
    );
    check_to(
        "decimal",
        "$toDecimal",
        [
            (5.into(), ok(decimal("5"))),
            (1.9.into(), ok(decimal("1.90000000000000"))),
            (true.into(), ok(decimal("1"))),
            (date("1970-01-01T00:00:00.123Z"), ok(decimal("123"))),
            ("1.90".into(), ok(decimal("1.90"))),
            ("-.5E-3".into(), ok(decimal("-0.0005"))),
            ("NaN".into(), ok(decimal("NaN"))),
            ("-inf".into(), ok(decimal("-Infinity"))),
            ("00000000000000000000000000000000000000000000000001".into(), ok(decimal("1"))),
            // 35 and more digits are rounded, halves to even.
            (
                "10000000000000000000000000000000005".into(),
                ok(decimal("1.000000000000000000000000000000000E+34")),
            ),
            (
                "100000000000000000000000000000000050000000001".into(),
                ok(decimal("1.000000000000000000000000000000001E+44")),
            ),
            ("1E-99999999999999999999".into(), Err(241)),
            ("1E-6177".into(), Err(241)),
            ("-1E-6176".into(), ok(decimal("-1E-6176"))),
            ("0.000E-9999".into(), ok(decimal("0E-6176"))),
            ("1E99999999999999999999".into(), Err(241)),
            ("1E+6145".into(), Err(241)),
            ("1.2.3".into(), Err(241)),
            (".".into(), Err(241)),
            ("1E".into(), Err(241)),
            ("++1".into(), Err(241)),
            ("é".into(), Err(241)),
        ],
    );
}

#[test]
fn to_the_rest() {
    let id = ObjectId::parse_str("0123456789abcdef01234567").unwrap();
    let uuid: Vec<u8> = (0..16).collect();
    check_to(
        "bool",
        "$toBool",
        [
            (0.into(), ok(false)),
            (decimal("0.00"), ok(false)),
            (0.1.into(), ok(true)),
            ("".into(), ok(true)),
            ("false".into(), ok(true)),
            (date("1970-01-01T00:00:00Z"), ok(true)),
            (bson!([]), ok(true)),
            (Bson::MinKey, ok(true)),
            (Bson::Undefined, ok(Bson::Null)),
        ],
    );
    check_to(
        "date",
        "$toDate",
        [
            (1.9.into(), Ok(date("1970-01-01T00:00:00.001Z"))),
            (1i64.into(), Ok(date("1970-01-01T00:00:00.001Z"))),
            (decimal("-1"), Ok(date("1969-12-31T23:59:59.999Z"))),
            (id.into(), Ok(date("1970-08-09T22:25:43Z"))),
            (Timestamp { time: 1, increment: 5 }.into(), Ok(date("1970-01-01T00:00:01Z"))),
            ("2018-03-20".into(), Ok(date("2018-03-20T00:00:00Z"))),
            ("2018-03-20 11:00:06 +0500".into(), Ok(date("2018-03-20T06:00:06Z"))),
            ("Friday".into(), Err(241)),
            (1.into(), Err(241)),
            (true.into(), Err(241)),
            (1e300.into(), Err(241)),
        ],
    );
    check_to(
        "objectId",
        "$toObjectId",
        [
            ("0123456789abcdef01234567".into(), ok(id)),
            (id.into(), ok(id)),
            ("0123456789abcdef0123456".into(), Err(241)),
            (1.into(), Err(241)),
        ],
    );
    check_to(
        "string",
        "$toString",
        [
            (true.into(), ok("true")),
            (2.5.into(), ok("2.5")),
            (5.0.into(), ok("5")),
            ((-0.0).into(), ok("-0")),
            (9_876_543_210.0.into(), ok("9876543210")),
            (1.5e300.into(), ok("1.5e+300")),
            (1e-7.into(), ok("1e-07")),
            (0.00001.into(), ok("1e-05")),
            (0.00012.into(), ok("0.00012")),
            (1_234_567_890_123_456.0.into(), ok("1234567890123456")),
            (1e16.into(), ok("1e+16")),
            (f64::NAN.into(), ok("NaN")),
            (f64::NEG_INFINITY.into(), ok("-Infinity")),
            (decimal("1.90"), ok("1.90")),
            (1000i64.into(), ok("1000")),
            (id.into(), ok("0123456789abcdef01234567")),
            (date("2018-03-27T16:58:51.538Z"), ok("2018-03-27T16:58:51.538Z")),
            (DateTime::MAX.into(), Err(18537)),
            (binary(0, b"ab"), ok("YWI=")),
            (binary(4, &uuid), ok("00010203-0405-0607-0809-0a0b0c0d0e0f")),
            (bson!({}), ok("{}")),
            (bson!([]), ok("[]")),
        ],
    );
    check([
        (bson!({"$toUUID": "00010203-0405-0607-0809-0a0b0c0d0e0f"}), Ok(binary(4, &uuid))),
        (bson!({"$toUUID": "000102030405060708090a0b0c0d0e0f"}), Err(241)),
        (bson!({"$toUUID": "$none"}), ok(Bson::Null)),
        (bson!({"$toUUID": 5}), Err(241)),
        (bson!({"$toInt": [1, 2]}), Err(50723)),
    ]);
}

#[test]
fn bytes_and_strings() {
    let to_binary = |text: &str, subtype: i32, format: &str| bson!({"$convert": {"input": text, "to": {"type": "binData", "subtype": subtype}, "format": format}});
    let to_string = |bytes: &[u8], format: &str| bson!({"$convert": {"input": binary(0, bytes), "to": "string", "format": format}});
    let number = |input: Bson, to: &str, order: &str| bson!({"$convert": {"input": input, "to": to, "byteOrder": order}});
    check([
        (to_binary("+/8=", 0, "base64"), Ok(binary(0, &[0xFB, 0xFF]))),
        (to_binary("-_8", 128, "base64url"), Ok(binary(128, &[0xFB, 0xFF]))),
        (to_binary("fBfF", 0, "hex"), Ok(binary(0, &[0xFB, 0xFF]))),
        (to_binary("é", 0, "utf8"), Ok(binary(0, &[0xC3, 0xA9]))),
        (to_binary("fBf", 0, "hex"), Err(241)),
        (to_binary("+f", 0, "hex"), Err(241)),
        (to_binary("+/8", 0, "base64"), Err(241)),
        (to_binary("+/8=", 0, "auto"), Err(241)),
        (to_binary("+/8=", 4, "base64"), Err(241)),
        (to_binary("00010203-0405-0607-0809-0a0b0c0d0e0f", 0, "uuid"), Err(241)),
        (to_binary("a", 127, "utf8"), Err(4_341_107)),
        (bson!({"$convert": {"input": "a", "to": {"type": "binData", "subtype": 1.5}}}), Err(4_341_106)),
        (bson!({"$convert": {"input": "a", "to": {"type": "binData", "subtype": "x"}}}), Err(4_341_108)),
        (to_binary("a", 0, "ascii"), Err(4_341_125)),
        (to_string(&[0xFB, 0xFF], "base64url"), ok("-_8")),
        (to_string(&[0xFB, 0xFF], "hex"), ok("FBFF")),
        (to_string("é".as_bytes(), "utf8"), ok("é")),
        (to_string(&[0xFF], "utf8"), Err(241)),
        (to_string(&[0; 16], "uuid"), Err(241)),
        (bson!({"$convert": {"input": binary(0, &[]), "to": "string"}}), Err(4_341_115)),
        (bson!({"$convert": {"input": binary(0, &[]), "to": "binData"}}), Ok(binary(0, &[]))),
        (bson!({"$convert": {"input": binary(4, &[]), "to": "binData"}}), Err(241)),
        (number(258.into(), "binData", "little"), Ok(binary(0, &[2, 1, 0, 0]))),
        (number(258i64.into(), "binData", "big"), Ok(binary(0, &[0, 0, 0, 0, 0, 0, 1, 2]))),
        (number(binary(0, &[1, 2]), "int", "big"), ok(258)),
        (number(1.into(), "int", "middle"), Err(9_130_002)),
        (bson!({"$convert": {"input": 1, "to": "int", "byteOrder": 5}}), Err(9_130_001)),
    ]);
}

#[test]
fn bases() {
    let convert =
        |input: Bson, to: &str, base: Bson| bson!({"$convert": {"input": input, "to": to, "base": base}});
    check([
        (convert(10.0.into(), "string", 2.into()), ok("1010")),
        (convert((-10).into(), "string", 16.0.into()), ok("-A")),
        (convert(i64::MIN.into(), "string", 8.into()), ok("-1000000000000000000000")),
        (convert(decimal("10"), "string", 10.into()), ok("10")),
        (convert("a".into(), "int", 16.into()), ok(10)),
        (convert("-1010".into(), "double", 2.into()), ok(-10.0)),
        (convert("12".into(), "decimal", 8.into()), ok(decimal("10"))),
        (convert("10".into(), "long", Bson::Null), ok(10i64)),
        (convert(10.1.into(), "string", 10.into()), Err(241)),
        (convert("2".into(), "int", 2.into()), Err(241)),
        (convert("0xa".into(), "long", 16.into()), Err(241)),
        (convert("9223372036854775808".into(), "double", 10.into()), Err(241)),
        (convert(1.into(), "int", 2.1.into()), Err(3_501_300)),
        (convert(1.into(), "int", 3.into()), Err(3_501_301)),
    ]);
}

#[test]
fn arguments() {
    check([
        (bson!({"$convert": {"input": "5", "to": 16}}), ok(5)),
        (bson!({"$convert": {"input": "5", "to": {"type": 18.0}}}), ok(5i64)),
        (bson!({"$convert": {"input": "$none", "to": "int"}}), ok(Bson::Null)),
        (bson!({"$convert": {"input": "$none", "to": null, "onNull": "$text"}}), ok("text")),
        // Without an input, only the target type is evaluated.
        (
            bson!({"$convert": {"input": null, "to": "int", "format": 5, "base": 3, "byteOrder": 5}}),
            ok(Bson::Null),
        ),
        (bson!({"$convert": {"input": null, "to": {"type": "binData", "subtype": 300}}}), ok(Bson::Null)),
        (bson!({"$convert": {"input": null, "to": "x"}}), Err(2)),
        (bson!({"$convert": {"input": 5, "to": null, "onNull": 1}}), ok(Bson::Null)),
        (bson!({"$convert": {"input": "x", "to": "int", "onError": "$text"}}), ok("text")),
        (bson!({"$convert": {"input": "x", "to": "int", "onError": "$$REMOVE"}}), ok(Bson::Undefined)),
        (bson!({"$convert": {"input": 1.9, "to": "minKey", "onError": 1}}), ok(1)),
        // Unneeded arguments are not evaluated, and don't hide errors of the input.
        (bson!({"$convert": {"input": 5, "to": "long", "onError": {"$year": 5}}}), ok(5i64)),
        (bson!({"$convert": {"input": {"$toInt": "x"}, "to": "long", "onError": 1}}), Err(241)),
        (bson!({"$convert": {"input": 5, "to": "x", "onError": 1}}), Err(2)),
        (bson!({"$convert": {"input": 5, "to": -2}}), Err(9)),
        (bson!({"$convert": {"input": 5, "to": 1.5}}), Err(9)),
        (bson!({"$convert": {"input": 5, "to": true}}), Err(9)),
        (bson!({"$convert": {"input": 5}}), Err(9)),
        (bson!({"$convert": {"to": "int"}}), Err(9)),
        (bson!({"$convert": {"input": 5, "to": "int", "other": 1}}), Err(9)),
        (bson!({"$convert": 5}), Err(9)),
    ]);
}

#[test]
fn sizes() {
    check([
        (bson!({"$binarySize": "é"}), ok(2)),
        (bson!({"$binarySize": binary(0, &[1, 2, 3])}), ok(3)),
        (bson!({"$binarySize": "$none"}), ok(Bson::Null)),
        (bson!({"$binarySize": 5}), Err(51276)),
        (bson!({"$bsonSize": {"$literal": {"a": 1}}}), ok(12)),
        (bson!({"$bsonSize": null}), ok(Bson::Null)),
        (bson!({"$bsonSize": "a"}), Err(31393)),
    ]);
}
