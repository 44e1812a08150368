//! Values without a JSON type: `{"$date": …}` and others, in current and older forms.

use base64::Engine;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use bson::oid::ObjectId;
use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, JavaScriptCodeWithScope, Timestamp};
use serde_json::json;

use super::date;

/// Standard base64, with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Whether an object with this name is a value of another type.
pub fn is_type(name: &str) -> bool {
    name.starts_with('$')
        && matches!(
            name,
            "$oid"
                | "$date"
                | "$numberInt"
                | "$numberLong"
                | "$numberDouble"
                | "$numberDecimal"
                | "$binary"
                | "$uuid"
                | "$timestamp"
                | "$regularExpression"
                | "$symbol"
                | "$code"
                | "$dbPointer"
                | "$minKey"
                | "$maxKey"
                | "$undefined"
        )
}

/// Parses a decimal. The crate `bson` alone takes a text without digits for zero.
pub fn decimal(text: &str) -> Option<bson::Decimal128> {
    text.parse::<f64>().ok().and_then(|_| text.parse().ok())
}

/// Converts an object with `value` under the type name `name`, and other fields `rest`.
///
/// # Errors
/// Says what is wrong, and the correct form.
pub fn typed(name: &str, value: Bson, mut rest: Document) -> Result<Bson, String> {
    let wrong = |form: &str| format!("{name} must be written as {form}");
    let read = match (name, &value) {
        ("$oid", Bson::String(text)) => ObjectId::parse_str(text).ok().map(Bson::ObjectId),
        ("$date", value) => Some(Bson::DateTime(date::parse(value)?)),
        ("$numberInt", Bson::String(text)) => text.parse().ok().map(Bson::Int32),
        ("$numberLong", Bson::String(text)) => text.parse().ok().map(Bson::Int64),
        ("$numberDouble", Bson::String(text)) => text.parse().ok().map(Bson::Double),
        ("$numberDecimal", Bson::String(text)) => decimal(text).map(Bson::Decimal128),
        // Older tools wrote these without quotes.
        ("$numberInt" | "$numberLong" | "$numberDouble", number) => plain_number(name, number),
        ("$binary", Bson::Document(body)) => new_binary(body),
        ("$binary", Bson::String(text)) => {
            let subtype = rest.remove("$type");
            binary(text, subtype.as_ref())
        }
        ("$uuid", Bson::String(text)) => bson::Uuid::parse_str(text).ok().map(Bson::from),
        ("$timestamp", Bson::Document(body)) => timestamp(body),
        ("$symbol", Bson::String(text)) => Some(Bson::Symbol(text.clone())),
        ("$code", Bson::String(code)) => match rest.remove("$scope") {
            None => Some(Bson::JavaScriptCode(code.clone())),
            Some(Bson::Document(scope)) => Some(JavaScriptCodeWithScope { code: code.clone(), scope }.into()),
            Some(_) => None,
        },
        ("$regularExpression", Bson::Document(body)) => match (body.get("pattern"), body.get("options")) {
            (Some(Bson::String(pattern)), Some(Bson::String(options))) if body.len() == 2 => {
                pattern_of(pattern, options)
            }
            _ => None,
        },
        ("$dbPointer", Bson::Document(body)) => pointer(body),
        ("$minKey", Bson::Int32(1)) => Some(Bson::MinKey),
        ("$maxKey", Bson::Int32(1)) => Some(Bson::MaxKey),
        ("$undefined", Bson::Boolean(true)) => Some(Bson::Undefined),
        _ => None,
    };
    let read = read.ok_or_else(|| wrong(form(name)))?;
    match rest.keys().next() {
        None => Ok(read),
        Some(other) => {
            Err(format!("'{other}' is not allowed next to {name}: write {} without other fields", form(name)))
        }
    }
}

/// The correct form of a type.
fn form(name: &str) -> &'static str {
    match name {
        "$oid" => r#"{"$oid": "24 hexadecimal digits"}"#,
        "$date" => date::FORM,
        "$numberInt" => r#"{"$numberInt": "5"}, between -2^31 and 2^31 - 1"#,
        "$numberLong" => r#"{"$numberLong": "5"}, between -2^63 and 2^63 - 1"#,
        "$numberDouble" => r#"{"$numberDouble": "1.5"}"#,
        "$numberDecimal" => r#"{"$numberDecimal": "1.50"}, with at most 34 digits"#,
        "$binary" => r#"{"$binary": {"base64": "AP8=", "subType": "00"}}"#,
        "$uuid" => r#"{"$uuid": "00112233-4455-6677-8899-aabbccddeeff"}"#,
        "$timestamp" => r#"{"$timestamp": {"t": 1700000000, "i": 1}}"#,
        "$regularExpression" => r#"{"$regularExpression": {"pattern": "^a", "options": "i"}}"#,
        "$symbol" => r#"{"$symbol": "text"}"#,
        "$code" => r#"{"$code": "text"}, or {"$code": "text", "$scope": {}}"#,
        "$dbPointer" => r#"{"$dbPointer": {"$ref": "collection", "$id": {"$oid": "24 hexadecimal digits"}}}"#,
        "$undefined" => r#"{"$undefined": true}"#,
        "$minKey" => r#"{"$minKey": 1}"#,
        _ => r#"{"$maxKey": 1}"#,
    }
}

/// A regular expression in the form before extended JSON v2; any other object is returned as a document.
///
/// # Errors
/// If it is not a valid regular expression.
pub fn old_pattern(object: Document) -> Result<Bson, String> {
    match (object.len(), object.get("$regex"), object.get("$options")) {
        (2, Some(Bson::String(pattern)), Some(Bson::String(options))) => {
            pattern_of(pattern, options).ok_or_else(|| "$regex must not contain a null character".to_owned())
        }
        _ => Ok(Bson::Document(object)),
    }
}

fn plain_number(name: &str, number: &Bson) -> Option<Bson> {
    let integer = match number {
        Bson::Int32(number) => i64::from(*number),
        Bson::Int64(number) => *number,
        Bson::Double(_) if name == "$numberDouble" => return Some(number.clone()),
        Bson::Decimal128(number) if name == "$numberDouble" => {
            return number.to_string().parse().ok().map(Bson::Double);
        }
        _ => return None,
    };
    match name {
        "$numberInt" => i32::try_from(integer).ok().map(Bson::Int32),
        "$numberLong" => Some(Bson::Int64(integer)),
        _ => Some(Bson::Double(integer as f64)),
    }
}

fn new_binary(body: &Document) -> Option<Bson> {
    match (body.len(), body.get("base64"), body.get("subType")) {
        (2, Some(Bson::String(text)), subtype @ Some(_)) => binary(text, subtype),
        _ => None,
    }
}

/// Bytes in base64, with a subtype of one or two hexadecimal digits, or a number.
fn binary(text: &str, subtype: Option<&Bson>) -> Option<Bson> {
    let subtype = match subtype? {
        Bson::String(digits) if (1..=2).contains(&digits.len()) => u8::from_str_radix(digits, 16).ok()?,
        Bson::Int32(number) => u8::try_from(*number).ok()?,
        _ => return None,
    };
    let bytes = BASE64.decode(text).ok()?;
    Some(Binary { subtype: BinarySubtype::from(subtype), bytes }.into())
}

fn timestamp(body: &Document) -> Option<Bson> {
    let part = |name| match body.get(name)? {
        Bson::Int32(number) => u32::try_from(*number).ok(),
        Bson::Int64(number) => u32::try_from(*number).ok(),
        _ => None,
    };
    let stamp = Timestamp { time: part("t")?, increment: part("i")? };
    (body.len() == 2).then_some(Bson::Timestamp(stamp))
}

/// Built by the library, which sorts the options.
fn pattern_of(pattern: &str, options: &str) -> Option<Bson> {
    let object = json!({ "$regularExpression": { "pattern": pattern, "options": options } });
    Bson::try_from(object).ok()
}

/// Built by the library, since its constructor is private.
fn pointer(body: &Document) -> Option<Bson> {
    match (body.len(), body.get("$ref"), body.get("$id")) {
        (2, Some(Bson::String(namespace)), Some(Bson::ObjectId(id))) => {
            let object = json!({ "$dbPointer": { "$ref": namespace, "$id": { "$oid": id.to_hex() } } });
            Bson::try_from(object).ok()
        }
        _ => None,
    }
}
