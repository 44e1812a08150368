//! Builds a readable message for a document that failed validation, from the structured `errInfo` that programs read.
//! The message names fields and rules, but none of the document's values.

use bson::{Bson, Document};
use coffer_document::decode_document;

/// The maximum number of reasons in a message. `errInfo` contains the others.
const MAX_REASONS: usize = 5;

/// The maximum number of characters of a field's name in a message.
const MAX_NAME: usize = 80;

/// Builds the message from `details`, the BSON details of a `DocumentValidationFailure`. Returns `None` if they can't
/// be decoded or contain no reason.
pub fn message(details: &[u8]) -> Option<String> {
    let details = decode_document(details).ok()?;
    let reasons = details.get_document("errInfo").ok()?.get_document("details").ok()?;
    let mut found = Vec::new();
    collect(reasons, "", &mut found);
    if found.is_empty() {
        return None;
    }
    let more = if found.len() > MAX_REASONS { "; and more" } else { "" };
    found.truncate(MAX_REASONS);
    Some(format!("Document failed validation: {}{more}", found.join("; ")))
}

/// Appends to `found` a phrase for each failed rule in `entry`, a node of the `errInfo` tree, and in its descendants.
/// `field` is the path that the parent node is about. Stops descending once `found` has more than `MAX_REASONS`.
fn collect(entry: &Document, field: &str, found: &mut Vec<String>) {
    if found.len() > MAX_REASONS {
        return;
    }
    let field = match (entry.get_str("path"), entry.get_str("propertyName")) {
        (Ok(path), _) => path.to_owned(),
        (_, Ok(name)) if field.is_empty() => name.to_owned(),
        (_, Ok(name)) => format!("{field}.{name}"),
        _ => field.to_owned(),
    };
    let rule = entry.get_str("operatorName").unwrap_or_default();
    if let Ok(reason) = entry.get_str("reason") {
        // For a negation, the path of the field is in the details of the negated rule.
        let negated = entry.get_document("details").and_then(|details| details.get_str("path"));
        found.push(format!("{}{rule}: {reason}", field_prefix(negated.unwrap_or(&field))));
    }
    for (list, what) in [("missingProperties", "is missing"), ("additionalProperties", "is not allowed")] {
        for name in entry.get_array(list).into_iter().flatten().filter_map(Bson::as_str) {
            let name = if field.is_empty() { name.to_owned() } else { format!("{field}.{name}") };
            let by = if rule.is_empty() { String::new() } else { format!(" ({rule})") };
            found.push(format!("{}{what}{by}", field_prefix(&name)));
        }
    }
    // `specifiedAs` only quotes the validator's rule, whose keys must not be mistaken for reasons.
    for (_, value) in entry.iter().filter(|(name, _)| *name != "specifiedAs") {
        match value {
            Bson::Document(inner) => collect(inner, &field, found),
            Bson::Array(entries) => {
                entries.iter().filter_map(Bson::as_document).for_each(|inner| collect(inner, &field, found));
            }
            _ => {}
        }
    }
}

/// Returns the quoted and possibly shortened name of `field` with a trailing space, as the prefix of a reason. An empty
/// `field` means the whole document, and gives an empty prefix.
fn field_prefix(field: &str) -> String {
    let shown: String = field.chars().take(MAX_NAME).collect();
    match field {
        "" => String::new(),
        _ if shown.len() < field.len() => format!("'{shown}…' "),
        _ => format!("'{shown}' "),
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;
    use coffer_document::Filter;

    use super::*;

    /// The message for `document` when `validator` rejects it.
    fn said(validator: Document, document: Document) -> Option<String> {
        let reasons = Filter::parse(&validator).unwrap().explain_mismatch(&document);
        message(&doc! { "errInfo": { "failingDocumentId": 1, "details": reasons } }.to_vec().unwrap())
    }

    #[test]
    fn fields_and_rules_are_named_and_no_values() {
        let schema = doc! { "$jsonSchema": {
            "required": ["title"], "properties": {
                "year": { "bsonType": "int", "description": "a year" },
                "author": { "bsonType": "object", "properties": { "name": { "minLength": 9 } } },
            },
        } };
        let document = doc! { "_id": 7, "year": "secret", "author": { "name": "secret" } };
        let text = said(schema, document).unwrap();
        for part in [
            "'title' is missing (required)",
            "'year' bsonType: type did not match",
            "'author.name' minLength",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("secret"), "{text}");
        assert_eq!(
            said(doc! { "n": { "$gte": 0 }, "a.b": { "$exists": true } }, doc! { "n": -4711 }).unwrap(),
            "Document failed validation: 'n' $gte: comparison failed; 'a.b' $exists: path does not exist"
        );
    }

    #[test]
    fn long_lists_and_names_are_cut() {
        let names: Vec<String> = (0..40).map(|n| format!("{n}{}", "ä".repeat(200))).collect();
        let text = said(doc! { "$jsonSchema": { "required": names } }, doc! {}).unwrap();
        assert!(text.ends_with("; and more") && text.len() < 1200, "{text}");
        assert_eq!(message(b"junk"), None);
        assert_eq!(message(&doc! { "keyPattern": { "a": 1 } }.to_vec().unwrap()), None);
    }
}
