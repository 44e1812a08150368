//! Tests index entries. Those with equal fields are neighbours, so one rejection answers for all of them.

use bson::Document;

use crate::{DocumentError, Filter, path::lies_within};

/// The last entry that a filter has rejected.
#[derive(Default)]
pub(super) struct Rejected {
    /// The number of its scan, and whether the fields alone decide that scan's filter.
    scan: Option<(usize, bool)>,
    fields: Vec<u8>,
}

impl Rejected {
    /// Whether the `shown` document of an entry satisfies `filter`. `fields` are their keys, if they give the values back.
    pub(super) fn passes(
        &mut self,
        scan: usize,
        filter: &Filter,
        fields: Option<&[u8]>,
        shown: impl FnOnce() -> Result<Document, DocumentError>,
    ) -> Result<bool, DocumentError> {
        if self.scan == Some((scan, true)) && fields == Some(self.fields.as_slice()) {
            return Ok(false);
        }
        let passes = filter.matches(&shown()?)?;
        if let Some(fields) = fields.filter(|_| !passes) {
            if self.scan.is_none_or(|(last, _)| last != scan) {
                let ignores_id = filter
                    .paths()
                    .is_some_and(|paths| paths.iter().all(|path| !lies_within(path.text(), "_id")));
                self.scan = Some((scan, ignores_id));
            }
            fields.clone_into(&mut self.fields);
        }
        Ok(passes)
    }
}
