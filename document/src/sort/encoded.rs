//! The sort keys of encoded documents.

use bson::Document;

use super::{Sort, SortField, SortKey};
use crate::{
    DocumentError, decode_fields,
    path::first_name,
    raw::{RawValue, Row},
};

impl Sort {
    /// Appends the key of `row`. If an array is in the way, `of_decoded` gives it: [`Sort::key_with`] or [`Sort::stage_key`].
    pub(crate) fn write_key(
        &self,
        row: &Row<'_>,
        of_decoded: fn(&Self, &Document, Option<&Document>) -> SortKey,
        key: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        let start = key.len();
        for field in &self.fields {
            if let Some(kind) = field.metadata {
                self.write_part(field, row.metadata(kind)?, key)?;
                continue;
            }
            let mut value = RawValue::Missing;
            for (level, component) in field.path.components().iter().enumerate() {
                let name = component.name.as_bytes();
                value = if level == 0 { row.field(name)? } else { value.field(name)? };
                if value.is_array() {
                    let is_sorted_by =
                        |name: &str| self.fields.iter().any(|field| first_name(field.path.text()) == name);
                    key.truncate(start);
                    let fields = decode_fields(row.bytes(), is_sorted_by)?;
                    key.extend_from_slice(
                        of_decoded(self, &fields, row.decoded_metadata()?.as_ref()).as_bytes(),
                    );
                    return Ok(());
                }
            }
            self.write_part(field, value, key)?;
        }
        Ok(())
    }

    /// Appends what [`Sort::element_key`] gives for the decoded element.
    pub(crate) fn write_element_key(
        &self,
        element: RawValue<'_>,
        key: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        for field in &self.fields {
            let mut value = if element.is_document() { element } else { RawValue::Missing };
            for component in field.path.components() {
                value = match component.index {
                    Some(index) if value.is_array() => value.at(index)?,
                    _ => value.field(component.name.as_bytes())?,
                };
            }
            self.write_part(field, value, key)?;
        }
        Ok(())
    }

    #[inline]
    fn write_part(
        &self,
        field: &SortField,
        value: RawValue<'_>,
        key: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        let start = key.len();
        value.or_null().write_key(&self.collation, key)?;
        if !field.ascending {
            key[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
        Ok(())
    }
}
