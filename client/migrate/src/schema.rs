//! Gives a collection of the target the options and indexes of the source's.

use bson::{Bson, Document, doc};
use coffer_document::ErrorCode;

use crate::catalog::Namespace;
use crate::definition::{Definition, EXPIRY, Kind, differing};
use crate::error::unless;
use crate::{Error, Target};

const INDEX_CONFLICTS: [ErrorCode; 2] = [ErrorCode::IndexOptionsConflict, ErrorCode::IndexKeySpecsConflict];

/// An index can't hold a document.
const UNINDEXABLE: [ErrorCode; 6] = [
    ErrorCode::CannotIndexParallelArrays,
    ErrorCode::GeoValuesNotNumbers,
    ErrorCode::PointOutOfBounds,
    ErrorCode::CannotExtractGeoKeys,
    ErrorCode::ArrayInHashedField,
    ErrorCode::UnknownTextLanguage,
];

/// In the order of the work that is left.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Equal,
    /// An index waits for changes that remove its obstacle.
    Waits,
    /// Only a new copy can have the options.
    NeedsCopy,
}

impl Target {
    pub(crate) async fn define(&self, name: &Namespace, wanted: &Definition) -> Result<Outcome, Error> {
        let Some(present) = self.definition(name).await? else { return Ok(Outcome::NeedsCopy) };
        let options = differing(&wanted.options, &present.options);
        let changes: Option<Vec<_>> =
            options.into_iter().map(|option| modification(wanted, option)).collect();
        let Some(changes) = changes else { return Ok(Outcome::NeedsCopy) };
        for change in changes {
            self.modify(name, change).await?;
        }
        let mut plain = Vec::new();
        let mut unique = Vec::new();
        let mut is_complete = true;
        let mut built = present.indexes;
        for (index, _) in built.extract_if(.., |index, present| {
            !wanted.indexes.get(index).is_some_and(|wanted| can_become(present, wanted))
        }) {
            self.change(&name.database, doc! { "dropIndexes": &name.collection, "index": index }).await?;
        }
        for (index, wanted) in &wanted.indexes {
            match built.get(index) {
                Some(present) if !self.modify_index(name, present, wanted).await? => is_complete = false,
                // Also those that are listed: it waits for a build that an earlier process has begun.
                _ if wanted.contains_key("unique") => unique.push(wanted.clone()),
                _ => plain.push(wanted.clone()),
            }
        }
        is_complete &= match self.build(name, [&plain[..], &unique].concat()).await {
            Err(error) if error.has_code(&[ErrorCode::DuplicateKey]) => {
                self.build_apart(name, plain, unique).await?
            }
            built => built?,
        };
        is_complete &= self.define_search_indexes(name, &wanted.search_indexes).await?;
        Ok(if is_complete { Outcome::Equal } else { Outcome::Waits })
    }

    /// Documents were read at different moments, so two can have a key that was passed from one to the other. An index that
    /// refuses further duplicates loses these with the changes that follow, and can then be converted.
    async fn build_apart(
        &self,
        name: &Namespace,
        plain: Vec<Document>,
        unique: Vec<Document>,
    ) -> Result<bool, Error> {
        self.build(name, plain).await?;
        for mut index in unique {
            index.remove("unique");
            // The conflict of one that is unique already, or that has a twin which isn't.
            if unless(&INDEX_CONFLICTS, self.build(name, vec![index.clone()]).await)? == Some(true) {
                self.modify(name, doc! { "index": { "name": index.get("name"), "prepareUnique": true } })
                    .await?;
            }
        }
        Ok(false)
    }

    /// Returns whether all documents fit.
    async fn build(&self, name: &Namespace, indexes: Vec<Document>) -> Result<bool, Error> {
        if indexes.is_empty() {
            return Ok(true);
        }
        // By default, MongoDB waits for every member, also for one that is down.
        let create =
            doc! { "createIndexes": &name.collection, "indexes": indexes, "commitQuorum": "majority" };
        match unless(&UNINDEXABLE, self.change(&name.database, create).await) {
            Err(error) if error.has_code(&[ErrorCode::KeyTooLong]) => Err(Error::Refused(format!(
                "{error}: change the documents that `coffer migrate check` names, and add --recopy {name}"
            ))),
            built => Ok(built?.is_some()),
        }
    }

    /// Returns whether it is as wanted.
    async fn modify_index(
        &self,
        name: &Namespace,
        present: &Document,
        wanted: &Document,
    ) -> Result<bool, Error> {
        let set = async |option: &str, value: Bson| {
            self.modify(name, doc! { "index": { "name": wanted.get("name"), option: value } }).await
        };
        let mut options = differing(present, wanted);
        if options.remove("unique") {
            options.remove("prepareUnique");
            set("prepareUnique", true.into()).await?;
            if unless(&[ErrorCode::CannotConvertIndexToUnique], set("unique", true.into()).await)?.is_none() {
                return Ok(false);
            }
        }
        for option in options {
            set(option, wanted.get(option).cloned().unwrap_or(false.into())).await?;
        }
        Ok(true)
    }

    pub(crate) async fn modify(&self, name: &Namespace, change: Document) -> Result<(), Error> {
        self.change(&name.database, doc! { "collMod": &name.collection }.into_iter().chain(change).collect())
            .await
    }
}

/// Whether `collMod` can do it.
fn can_become(present: &Document, wanted: &Document) -> bool {
    differing(present, wanted).into_iter().all(|option| {
        matches!(option, "hidden" | "prepareUnique")
            || (matches!(option, "unique" | EXPIRY) && wanted.contains_key(option))
    })
}

/// The argument of `collMod` for an option.
fn modification(wanted: &Definition, option: &str) -> Option<Document> {
    let default: Bson = match option {
        _ if wanted.kind() == Kind::View => return None,
        "size" | "max" if wanted.is_capped() => {
            let argument = if option == "size" { "cappedSize" } else { "cappedMax" };
            return Some(doc! { argument: wanted.options.get(option).unwrap_or(&0.into()) });
        }
        "validator" => doc! {}.into(),
        "validationLevel" => "strict".into(),
        "validationAction" => "error".into(),
        "changeStreamPreAndPostImages" => doc! { "enabled": false }.into(),
        EXPIRY => "off".into(),
        _ => return None,
    };
    Some(doc! { option: wanted.options.get(option).unwrap_or(&default) })
}
