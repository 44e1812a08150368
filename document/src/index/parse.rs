//! Parses index specifications.

use bson::{Bson, Document};

use super::{
    field::{FieldKind, IndexField},
    id_index,
    kind::{self, IndexKind, Keys},
    partial::PartialFilter,
    spec::IndexSpec,
};
use crate::ErrorCode;
use crate::Rules;
use crate::{
    Collation, DocumentError,
    compare::type_name,
    decode::measure,
    geo::Surface,
    limits::{MAX_INDEX_FIELDS, MAX_INDEX_SPEC_BYTES},
    number::Number,
    path::FieldPath,
    truth::is_true,
};

/// The known options. The last is for the index of a clustered collection, as a dump lists it.
pub(super) const OPTIONS: &[&str] = &[
    "key",
    "ns",
    "name",
    "v",
    "unique",
    "sparse",
    "background",
    "dropDups",
    "hidden",
    "partialFilterExpression",
    "expireAfterSeconds",
    "collation",
    "prepareUnique",
    "clustered",
];

pub(super) fn parse(spec: &Document, default: &Collation, rules: Rules) -> Result<IndexSpec, DocumentError> {
    if measure(spec)? > MAX_INDEX_SPEC_BYTES {
        return Err(DocumentError::cannot_create_index(format!(
            "the specification of an index exceeds {MAX_INDEX_SPEC_BYTES} bytes; use a shorter name or \
             filter"
        )));
    }
    let parsed = read(spec, default, rules)?;
    // Not in `read`: stored indexes can have it.
    if parsed.is_text() && spec.contains_key("wildcardProjection") {
        return Err(DocumentError::bad_value("only wildcard indexes have a 'wildcardProjection'"));
    }
    Ok(parsed)
}

/// As [`parse`], without the size limit: the generated name has made the specification longer than the request.
pub(super) fn read(spec: &Document, default: &Collation, rules: Rules) -> Result<IndexSpec, DocumentError> {
    let key_pattern = match spec.get("key") {
        Some(Bson::Document(keys)) => keys,
        Some(other) => return Err(wrong_type("key", "an object", other)),
        None => {
            return Err(DocumentError::failed_to_parse(
                "The 'key' field is a required property of an index specification",
            ));
        }
    };
    check_count(key_pattern.len())?;
    if let Some(version) = spec.get("textIndexVersion").filter(|version| Number::of(version).is_none())
        && key_pattern.values().any(|kind| kind.as_str() == Some("text"))
    {
        return Err(wrong_type("textIndexVersion", "a number", version));
    }
    let Keys { kind, fields, pattern, options } = Keys::parse(key_pattern, spec)?;
    check_count(fields.len())?;
    let is_id_index = id_index::is_asked_for(key_pattern)?;
    let mut parsed = IndexSpec {
        name: default_name(key_pattern),
        key_pattern: pattern,
        fields,
        kind,
        options,
        prepare_unique: false,
        holds_documents: false,
        key_version: rules.key_version(),
        background: None,
        unique: false,
        sparse: false,
        hidden: false,
        partial: None,
        expire_after_seconds: None,
        // Before the other options, because the partial filter uses it.
        collation: spec.get("collation").map_or_else(|| Ok(default.clone()), parse_collation)?,
        shows_collation: spec.contains_key("collation"),
    };
    if is_id_index && spec.get("clustered").is_some_and(is_true) && !rules.lacks_searches() {
        return Ok(IndexSpec::id_index_with(parsed.collation));
    }
    for (option, value) in spec {
        if is_id_index && !matches!(option.as_str(), "key" | "name" | "v" | "ns" | "collation" | "background")
        {
            return Err(match option.as_str() {
                "hidden" => DocumentError::bad_value("can't hide _id index"),
                _ => DocumentError::invalid_index_specification_option(format!(
                    "The field '{option}' is not valid for an _id index specification"
                )),
            });
        }
        parse_option(&mut parsed, option, value, rules)?;
    }
    if is_id_index {
        return Ok(IndexSpec::id_index_with(parsed.collation));
    }
    check_combinations(&parsed)?;
    Ok(parsed)
}

fn parse_option(spec: &mut IndexSpec, option: &str, value: &Bson, rules: Rules) -> Result<(), DocumentError> {
    match option {
        "key" | "ns" | "collation" => {}
        "name" => match value {
            Bson::String(name) => name.clone_into(&mut spec.name),
            other => return Err(wrong_type(option, "a string", other)),
        },
        "v" => check_version(value)?,
        "unique" => spec.unique = flag(option, value)?,
        "prepareUnique" => spec.prepare_unique = flag(option, value)?,
        _ if kind::OPTIONS.contains(&option) => {}
        "sparse" => spec.sparse = flag(option, value)?,
        "background" => spec.background = Some(flag(option, value)?),
        "dropDups" => {
            flag(option, value)?;
        }
        "hidden" => match value {
            Bson::Boolean(hidden) => spec.hidden = *hidden,
            other => return Err(wrong_type(option, "a bool", other)),
        },
        "partialFilterExpression" => match value {
            Bson::Document(filter) => {
                spec.partial = Some(PartialFilter::parse(filter, &spec.collation, rules)?)
            }
            other => return Err(wrong_type(option, "an object", other)),
        },
        "expireAfterSeconds" => spec.expire_after_seconds = Some(parse_expiry(value)?),
        _ => {
            return Err(DocumentError::invalid_index_specification_option(format!(
                "The field '{option}' is not valid for an index specification"
            )));
        }
    }
    Ok(())
}

fn parse_collation(value: &Bson) -> Result<Collation, DocumentError> {
    match value {
        Bson::Document(collation) if collation.is_empty() => Err(DocumentError::bad_value(
            "The field 'collation' cannot be an empty object; omit it, or use {locale: 'simple'}",
        )),
        Bson::Document(collation) => Collation::parse(collation),
        other => Err(wrong_type("collation", "an object", other)),
    }
}

/// The TTL, in whole seconds.
pub(super) fn parse_expiry(value: &Bson) -> Result<i32, DocumentError> {
    if Number::of(value).is_none() {
        return Err(DocumentError::cannot_create_index(format!(
            "TTL index 'expireAfterSeconds' option must be numeric, but received a type of '{}'",
            type_name(value)
        )));
    }
    match whole_number(value) {
        Some(seconds) if seconds < 0 => Err(DocumentError::cannot_create_index(
            "TTL index 'expireAfterSeconds' option cannot be less than 0",
        )),
        Some(seconds) if i32::try_from(seconds).is_ok() => Ok(seconds as i32),
        _ => Err(DocumentError::cannot_create_index(format!(
            "TTL index 'expireAfterSeconds' option must be within an acceptable range: at most {} seconds",
            i32::MAX
        ))),
    }
}

/// A number truncated to an integer; None if it is too large, or NaN.
fn whole_number(value: &Bson) -> Option<i64> {
    let double = match value {
        Bson::Int32(number) => return Some(i64::from(*number)),
        Bson::Int64(number) => return Some(*number),
        Bson::Double(number) => *number,
        // Valid options have few digits, which a double represents exactly.
        other => other.to_string().parse().ok()?,
    };
    (double.abs() < i64::MAX as f64).then_some(double as i64)
}

fn check_version(value: &Bson) -> Result<(), DocumentError> {
    if Number::of(value).is_none() {
        return Err(wrong_type("v", "a number", value));
    }
    match whole_number(value) {
        Some(1 | 2) => Ok(()),
        _ => Err(DocumentError::cannot_create_index(
            "indexes support only the versions v=1 and v=2, which are equal; omit 'v'",
        )),
    }
}

fn check_combinations(spec: &IndexSpec) -> Result<(), DocumentError> {
    let refused = |message: &str| Err(DocumentError::cannot_create_index(message));
    if spec.name.is_empty() {
        return refused("The index name cannot be empty");
    }
    if spec.name == "*" {
        return Err(DocumentError::bad_value("The index name '*' is not valid."));
    }
    if spec.name.contains('\0') {
        return refused("The index name cannot contain NUL characters");
    }
    if spec.is_id_index() {
        return Err(DocumentError::bad_value(
            "The index name '_id_' is reserved for the _id index, which must have key pattern {_id: 1}",
        ));
    }
    if spec.sparse && spec.partial.is_some() {
        return refused("cannot mix \"partialFilterExpression\" and \"sparse\" options");
    }
    match spec.kind {
        IndexKind::Wildcard(_)
            if spec.refuses_duplicates() || spec.sparse || spec.expire_after_seconds.is_some() =>
        {
            return refused("a wildcard index can't be unique or sparse, or have a TTL");
        }
        IndexKind::Text(..) | IndexKind::Geo(Surface::Plane { .. }) if !spec.collation.is_simple() => {
            return refused(
                "text and 2d indexes don't support a collation: add collation: {locale: 'simple'}",
            );
        }
        _ => {}
    }
    if spec.expire_after_seconds.is_some() && spec.fields.len() > 1 {
        return refused("TTL indexes are single-field indexes, compound indexes do not support TTL");
    }
    let hashed = spec.fields.iter().filter(|field| field.kind == FieldKind::Hashed).count();
    if hashed > 1 {
        return Err(DocumentError::location(
            31303,
            format!("A maximum of one index field is allowed to be hashed but found {hashed} for 'key'"),
        ));
    }
    if hashed == 1 && spec.refuses_duplicates() {
        return Err(DocumentError::location(
            16764,
            "Currently hashed indexes cannot guarantee uniqueness. Use a regular index.",
        ));
    }
    Ok(())
}

fn check_count(fields: usize) -> Result<(), DocumentError> {
    match fields {
        0 => Err(DocumentError::cannot_create_index("Index keys cannot be empty.")),
        1..=MAX_INDEX_FIELDS => Ok(()),
        _ => Err(DocumentError::new(
            ErrorCode::TooManySortFields,
            format!("too many compound keys: the index has {fields} fields, the limit is {MAX_INDEX_FIELDS}"),
        )),
    }
}

/// An ascending, descending or hashed field.
pub(super) fn parse_field(name: &str, value: &Bson) -> Result<IndexField, DocumentError> {
    let kind = parse_order(name, value)?;
    Ok(IndexField { path: parse_path(name)?, kind })
}

pub(super) fn parse_order(name: &str, value: &Bson) -> Result<FieldKind, DocumentError> {
    let refused = |message: String| Err(DocumentError::cannot_create_index(message));
    if let Bson::String(kind) = value {
        return match kind.as_str() {
            "hashed" => Ok(FieldKind::Hashed),
            "" => refused("Values in the index key pattern cannot be empty strings".to_owned()),
            "geoHaystack" | "wildcard" | "columnstore" => refused(format!(
                "the index type '{kind}' of '{name}' is not supported; use 1, -1, 'hashed', 'text', '2dsphere' or '2d'"
            )),
            _ => refused(format!("Unknown index plugin '{kind}'")),
        };
    }
    let Some(number) = Number::of(value) else {
        return refused(format!(
            "Values in v:2 index key pattern cannot be of type {}. Only numbers > 0, numbers < 0, and strings are allowed.",
            type_name(value)
        ));
    };
    if number.is_nan() {
        return refused("Values in the index key pattern cannot be NaN.".to_owned());
    }
    if number.is_zero() {
        return refused("Values in the index key pattern cannot be 0.".to_owned());
    }
    let is_positive = crate::compare(value, &Bson::Int32(0)).is_gt();
    Ok(if is_positive { FieldKind::Ascending } else { FieldKind::Descending })
}

pub(super) fn parse_path(name: &str) -> Result<FieldPath, DocumentError> {
    let path = FieldPath::parse(name)?;
    for (position, component) in path.components().iter().enumerate() {
        if component.name.is_empty() {
            return Err(DocumentError::cannot_create_index("Index keys cannot contain an empty field."));
        }
        // The fields of a DBRef are the only stored names with a dollar sign.
        let is_reference = position > 0 && matches!(component.name.as_str(), "$ref" | "$id" | "$db");
        if component.name.starts_with('$') && !is_reference {
            return Err(DocumentError::cannot_create_index(
                "Index key contains an illegal field name: field name starts with '$'.",
            ));
        }
    }
    Ok(path)
}

/// The default name, as drivers create it: fields and orders joined by underscores.
fn default_name(keys: &Document) -> String {
    let parts: Vec<String> = keys
        .iter()
        .map(|(name, value)| match value {
            Bson::String(kind) => format!("{name}_{kind}"),
            other => format!("{name}_{}", other.to_string().trim_end_matches(".0")),
        })
        .collect();
    parts.join("_")
}

fn flag(option: &str, value: &Bson) -> Result<bool, DocumentError> {
    if matches!(value, Bson::Boolean(_)) || Number::of(value).is_some() {
        return Ok(is_true(value));
    }
    Err(DocumentError::type_mismatch(format!(
        "The field '{option}' is of type {}, which is not convertible to bool",
        type_name(value)
    )))
}

fn wrong_type(option: &str, wanted: &str, found: &Bson) -> DocumentError {
    DocumentError::type_mismatch(format!(
        "The field '{option}' must be {wanted}, but got {}",
        type_name(found)
    ))
}
