//! Distinguishes a retried import from the import of another file, by the ids that earlier imports have left in the
//! collection.
//!
//! A retry takes the earlier file's number, and so its ids: nothing is inserted twice. Another file takes a new
//! number, so that its rows count even if an earlier file had the same ones. What is between the two is refused.

use std::collections::BTreeMap;

use bson::oid::ObjectId;
use bson::{Document, doc};
use coffer_client::{Collection, FindOptions};
use futures::TryStreamExt;

use super::ids::{FileNumber, derive, file_of, first_at, position_of};
use crate::failure::Failure;

/// So many documents of earlier files are compared with twice as many of this one, in which they may have moved.
pub const HEAD: u64 = 100;

/// The positions and the BSON of documents whose ids are derived.
pub type Rows = [(u64, Vec<u8>)];

/// The ids of one earlier file, by position. Several released imports can share the number 0.
type Stored = BTreeMap<u64, Vec<ObjectId>>;

/// Which file this is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileChoice {
    /// The number in its ids.
    pub number: FileNumber,
    /// Whether documents with this number are this file's, so that a difference is an edit.
    is_checked: bool,
}

impl FileChoice {
    /// Decides by the first rows. With `as_new`, it is another file whatever they are.
    ///
    /// # Errors
    /// It is an edited copy of an earlier file, or the collection can't be read.
    pub async fn new(collection: &Collection, head: &Rows, as_new: bool) -> Result<Self, Failure> {
        if head.is_empty() && !as_new {
            return Ok(Self::default());
        }
        choose(head, &stored(collection, 0, HEAD).await?, as_new)
    }

    /// Checks later rows before they are inserted.
    ///
    /// # Errors
    /// They differ from those of the earlier import, or the collection can't be read.
    pub async fn check(&self, collection: &Collection, rows: &Rows) -> Result<(), Failure> {
        let (true, Some((first, _)), Some((last, _))) = (self.is_checked, rows.first(), rows.last()) else {
            return Ok(());
        };
        let all = stored(collection, *first, last + 1).await?;
        match all.get(&self.number).and_then(|stored| first_difference(rows, self.number, stored)) {
            Some(position) => Err(edited(position)),
            None => Ok(()),
        }
    }
}

fn choose(head: &Rows, all: &BTreeMap<FileNumber, Stored>, as_new: bool) -> Result<FileChoice, Failure> {
    let mut refusal = None;
    for (&number, stored) in all.iter().rev().filter(|_| !as_new) {
        match first_difference(head, number, stored) {
            None if head.iter().any(|(position, _)| stored.contains_key(position)) => {
                return Ok(FileChoice { number, is_checked: stored.values().all(|ids| ids.len() == 1) });
            }
            Some(position) if refusal.is_none() && has_most(head, number, stored) => {
                refusal = Some(edited(position))
            }
            _ => {}
        }
    }
    let number = (0..=FileNumber::MAX).find(|number| !all.contains_key(number));
    let full = || Failure::Refused("the collection has had too many files: use --id-field".to_owned());
    refusal.map_or_else(|| Ok(FileChoice { number: number.ok_or_else(full)?, is_checked: false }), Err)
}

fn first_difference(rows: &Rows, number: FileNumber, stored: &Stored) -> Option<u64> {
    let differs = |(position, bytes): &&(u64, Vec<u8>)| {
        stored.get(position).is_some_and(|ids| !ids.contains(&derive(bytes, *position, number)))
    };
    rows.iter().find(differs).map(|(position, _)| *position)
}

/// Whether more than half of the stored documents are among `rows`, at any position.
fn has_most(rows: &Rows, number: FileNumber, stored: &Stored) -> bool {
    let is_missing = |(position, ids): &(&u64, &Vec<ObjectId>)| {
        rows.iter().all(|(_, bytes)| !ids.contains(&derive(bytes, **position, number)))
    };
    stored.iter().filter(is_missing).nth(stored.len().div_ceil(2) - 1).is_none()
}

fn edited(position: u64) -> Failure {
    Failure::Refused(format!(
        "this file is like one that was imported before, but differs from it at document {}, so documents would be \
         doubled; nothing was inserted twice\nundo the edit (a refused line can be corrected in its place), start over \
         with --drop, or import all of it as another file with --as-new",
        position + 1
    ))
}

/// The derived ids at the positions `from..to`.
async fn stored(
    collection: &Collection,
    from: u64,
    to: u64,
) -> Result<BTreeMap<FileNumber, Stored>, Failure> {
    let options = FindOptions { projection: Some(doc! { "_id": 1 }), ..FindOptions::default() };
    let filter = doc! { "_id": { "$gte": first_at(from), "$lt": first_at(to) } };
    let found: Vec<Document> = collection.find(&filter, options).await?.try_collect().await?;
    Ok(by_file(found.iter().filter_map(|document| document.get_object_id("_id").ok())))
}

fn by_file(ids: impl Iterator<Item = ObjectId>) -> BTreeMap<FileNumber, Stored> {
    let mut all = BTreeMap::<FileNumber, Stored>::new();
    for id in ids {
        all.entry(file_of(id)).or_default().entry(position_of(id)).or_default().push(id);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a row; `!` is one that was refused.
    fn rows(file: &str) -> Vec<(u64, Vec<u8>)> {
        (0..)
            .zip(file.bytes())
            .filter(|(_, row)| *row != b'!')
            .map(|(position, row)| (position, vec![row]))
            .collect()
    }

    /// The number of `file` after the imports of `earlier`; `None` if it is refused.
    fn number(earlier: &[&str], file: &str, as_new: bool) -> Option<FileNumber> {
        let ids = (0..).zip(earlier).flat_map(|(number, file)| {
            rows(file).into_iter().map(move |(position, row)| derive(&row, position, number))
        });
        choose(&rows(file), &by_file(ids), as_new).ok().map(|choice| choice.number)
    }

    #[test]
    fn a_file_is_repeated_new_or_an_edited_copy() {
        for (earlier, file, expected) in [
            (&[][..], "ab", Some(0)),
            (&["ab"], "ab", Some(0)),
            (&["ab"], "abc", Some(0)),
            (&["a!cd"], "abcd", Some(0)),
            (&["ab"], "ac", Some(1)),
            (&["ab", "ac"], "ab", Some(0)),
            (&["ab", "ac"], "ac", Some(1)),
            (&["ab", "ac"], "xy", Some(2)),
            (&["a!cd"], "acd", None),
            (&["abcd"], "abxd", None),
            (&["abcd"], "xabcd", None),
        ] {
            assert_eq!(number(earlier, file, false), expected, "{file} after {earlier:?}");
        }
        assert_eq!(number(&["ab"], "ab", true), Some(1));
        assert_eq!(
            number(&["ab", "a"], "ab", false),
            Some(1),
            "an import with --as-new is continued without it"
        );
    }
}
