//! Validates names of databases and collections by MongoDB's rules.
//!
//! Source: "MongoDB Limits and Thresholds", naming restrictions. Those of Linux apply, since no file has a database's name.
//! Only `*` is kept for the patterns of tenants.

use crate::{
    DocumentError,
    limits::{MAX_DATABASE_NAME_BYTES, MAX_NAMESPACE_BYTES},
};

/// Reserved database names: `admin` is used by Coffer, `local` and `config` have a special meaning for MongoDB's tools.
pub const RESERVED_DATABASES: [&str; 3] = ["admin", "local", "config"];

/// Checks the name of a database that a user creates, writes to or drops.
///
/// Names are case-sensitive. Two names that differ only in case must not both exist, which only the catalog can check.
///
/// # Errors
///
/// `InvalidNamespace` if the name breaks the rules; `IllegalOperation` if it is one of [`RESERVED_DATABASES`], in any
/// case.
pub fn validate_database_name(name: &str) -> Result<(), DocumentError> {
    if name.is_empty() {
        return Err(DocumentError::invalid_namespace("the database name must not be empty"));
    }
    if name.len() > MAX_DATABASE_NAME_BYTES {
        return Err(DocumentError::invalid_namespace(format!(
            "the database name has {} bytes; the limit is {MAX_DATABASE_NAME_BYTES}",
            name.len()
        )));
    }
    if let Some(character) = name.chars().find(|character| "/\\. \"$*\0".contains(*character)) {
        return Err(DocumentError::invalid_namespace(format!(
            "the database name must not contain {character:?}; / \\ . \" $ *, space and NUL are \
             not allowed"
        )));
    }
    if RESERVED_DATABASES.iter().any(|reserved| name.eq_ignore_ascii_case(reserved)) {
        return Err(DocumentError::illegal_operation(format!(
            "the database name '{name}' is reserved; choose another name"
        )));
    }
    Ok(())
}

/// Checks the name of a collection that a user creates, writes to or drops.
///
/// # Errors
///
/// `InvalidNamespace` if the name breaks the rules. The limit on `database.collection` is checked by
/// [`validate_namespace`]; this assumes the shortest database name.
pub fn validate_collection_name(name: &str) -> Result<(), DocumentError> {
    if name.is_empty() {
        return Err(DocumentError::invalid_namespace("the collection name must not be empty"));
    }
    if let Some(character) = name.chars().find(|character| "$\0".contains(*character)) {
        return Err(DocumentError::invalid_namespace(format!(
            "the collection name must not contain {character:?}"
        )));
    }
    if name.starts_with('.') {
        return Err(DocumentError::invalid_namespace("the collection name must not start with '.'"));
    }
    // Dumps have MongoDB's stored functions, which are plain data here.
    if name.starts_with("system.") && name != "system.js" {
        return Err(DocumentError::invalid_namespace(
            "collection names that start with 'system.' are reserved; choose another name",
        ));
    }
    check_length(1, name)
}

/// Checks both names and the length of `database.collection`.
///
/// # Errors
///
/// Those of [`validate_database_name`] and [`validate_collection_name`], and `InvalidNamespace` if they are longer than
/// [`crate::MAX_NAMESPACE_BYTES`] together.
pub fn validate_namespace(database: &str, collection: &str) -> Result<(), DocumentError> {
    validate_database_name(database)?;
    validate_collection_name(collection)?;
    check_length(database.len(), collection)
}

fn check_length(database_bytes: usize, collection: &str) -> Result<(), DocumentError> {
    let length = database_bytes + 1 + collection.len();
    if length > MAX_NAMESPACE_BYTES {
        return Err(DocumentError::invalid_namespace(format!(
            "the names of database and collection have {length} bytes including the dot; the limit is \
             {MAX_NAMESPACE_BYTES}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorCode;

    fn database_code(name: &str) -> Option<i32> {
        validate_database_name(name).err().map(|error| error.code)
    }

    fn collection_code(name: &str) -> Option<i32> {
        validate_collection_name(name).err().map(|error| error.code)
    }

    #[test]
    fn databases() {
        for good in
            ["a", "Test", "<shop:eu|?>", "with-dash_and_1", "ünïcode", "administration", &"x".repeat(63)]
        {
            assert_eq!(database_code(good), None, "{good}");
        }
        assert_eq!(database_code(""), Some(ErrorCode::InvalidNamespace.number()));
        assert_eq!(database_code(&"x".repeat(64)), Some(ErrorCode::InvalidNamespace.number()));
        assert_eq!(
            database_code(&"ü".repeat(32)),
            Some(ErrorCode::InvalidNamespace.number()),
            "bytes are counted"
        );
        for character in "/\\. \"$*\0".chars() {
            for bad in [format!("{character}"), format!("a{character}"), format!("{character}a")] {
                assert_eq!(database_code(&bad), Some(ErrorCode::InvalidNamespace.number()), "{bad:?}");
            }
        }
        for reserved in ["admin", "local", "config", "Admin", "LOCAL"] {
            assert_eq!(database_code(reserved), Some(ErrorCode::IllegalOperation.number()), "{reserved}");
        }
    }

    #[test]
    fn collections() {
        for good in ["a", "a.b", "a b", "systematic", "a.system.b", "Ω", &"x".repeat(253)] {
            assert_eq!(collection_code(good), None, "{good}");
        }
        for bad in ["", "$cmd", "a$b", "a\0b", ".a", "system.", "system.users", &"x".repeat(254)] {
            assert_eq!(collection_code(bad), Some(ErrorCode::InvalidNamespace.number()), "{bad:?}");
        }
    }

    #[test]
    fn both_together() {
        assert!(validate_namespace(&"d".repeat(63), &"c".repeat(191)).is_ok());
        let error = validate_namespace(&"d".repeat(63), &"c".repeat(192)).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidNamespace);
        assert!(error.message.contains("256 bytes"), "{}", error.message);
        assert!(validate_namespace("a.b", "c").is_err());
        assert!(validate_namespace("a", "").is_err());
    }
}
