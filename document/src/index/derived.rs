//! The entries of text, geospatial and wildcard indexes, whose keys are derived from the values of a document.

use bson::{Bson, Document};

use super::{FieldKind, IndexEntries, IndexField, IndexSpec, multikey, rows, wildcard::Wildcard};
use crate::ErrorCode;
use crate::{
    DocumentError, encode_key,
    geo::{Surface, cell_key},
    text::TextFields,
};

impl IndexSpec {
    pub(super) fn text_entries(
        &self,
        text: &TextFields,
        suffix: &[IndexField],
        document: &Document,
    ) -> Result<IndexEntries, DocumentError> {
        let single = |fields| self.single_key(fields, document, ErrorCode::CannotBuildIndexKeys.number());
        let position = self.fields.len() - 1;
        let prefix = single(&self.fields[..position])?;
        let suffix = single(suffix)?;
        let value = if self.unique { suffix } else { Vec::new() };
        let mut entries =
            IndexEntries { value, multikey: multikey::met_array(0, position), ..IndexEntries::default() };
        let mut bytes = 0;
        // Keys have the order of their terms.
        for (term, score) in text.scores(document)? {
            let key = encode_key(&Bson::String(term.into_owned()))?;
            bytes += prefix.len() + key.len() + entries.value.len();
            entries.keys.push(if prefix.is_empty() { key } else { [&prefix[..], &key].concat() });
            entries.scores.push(score);
            self.check_size(entries.keys.len(), bytes)?;
        }
        Ok(entries)
    }

    /// A key for each combination of cells and values; none without a geometry.
    pub(super) fn geo_entries(
        &self,
        surface: Surface,
        document: &Document,
    ) -> Result<IndexEntries, DocumentError> {
        let mut entries = IndexEntries { keys: vec![Vec::new()], ..IndexEntries::default() };
        let mut has_geometry = false;
        for (position, field) in self.fields.iter().enumerate() {
            let mut parts = Vec::new();
            let fields = std::slice::from_ref(field);
            let has_many = if field.kind == FieldKind::Cell {
                let cells = surface.cells(document, &field.path, self.key_version)?;
                has_geometry |= !cells.is_empty();
                for key in
                    cells.iter().map(|cell| cell_key(*cell)).chain(cells.is_empty().then_some(Bson::Null))
                {
                    parts.push(encode_key(&key)?);
                }
                // Without the bit, searches can rely on single leaf cells.
                cells.len() > 1 || cells.iter().any(|cell| !cell.is_leaf())
            } else {
                rows::visit(document, fields, &mut |row| self.key_in(fields, row).map(|key| parts.push(key)))?
                    != 0
            };
            if has_many {
                entries.multikey |= multikey::any_arrays(position);
            }
            parts.sort_unstable();
            parts.dedup();
            let bytes = |keys: &[Vec<u8>]| keys.iter().map(Vec::len).sum::<usize>();
            self.check_size(
                entries.keys.len() * parts.len(),
                bytes(&entries.keys) * parts.len() + bytes(&parts) * entries.keys.len(),
            )?;
            entries.keys = entries
                .keys
                .iter()
                .flat_map(|start| parts.iter().map(|part| [&start[..], part].concat()))
                .collect();
        }
        Ok(if has_geometry { entries } else { IndexEntries::default() })
    }

    pub(super) fn wildcard_entries(
        &self,
        wildcard: &Wildcard,
        document: &Document,
    ) -> Result<IndexEntries, DocumentError> {
        let (before, rest) = self.fields.split_at(self.derived_position());
        let (own, after) = rest.split_at(2);
        let prefix = self.single_key(before, document, 7246301)?;
        let suffix = self.single_key(after, document, 7246301)?;
        let mut keys = Vec::new();
        let mut bytes = 0;
        let multikey = wildcard.visit(document, &mut String::new(), &mut |path, value| {
            // The path ignores the collation.
            let key =
                [&prefix[..], &encode_key(&path.into())?, &self.key_in(&own[1..], &[Some(value)])?, &suffix]
                    .concat();
            bytes += key.len();
            keys.push(key);
            self.check_size(keys.len(), bytes)
        })?;
        keys.sort_unstable();
        keys.dedup();
        Ok(IndexEntries { keys, multikey, ..IndexEntries::default() })
    }

    /// The key of `fields`, in which an array is refused with `code`.
    fn single_key(
        &self,
        fields: &[IndexField],
        document: &Document,
        code: i32,
    ) -> Result<Vec<u8>, DocumentError> {
        let mut row = Vec::with_capacity(fields.len());
        for field in fields {
            let mut value = None;
            let arrays = rows::visit(document, std::slice::from_ref(field), &mut |found| {
                value = found[0];
                Ok(())
            })?;
            if arrays != 0 {
                let message = format!("the index '{}' allows no array in '{}'", self.name, field.path.text());
                return Err(DocumentError::location(code, message));
            }
            row.push(value);
        }
        self.key_in(fields, &row)
    }
}
