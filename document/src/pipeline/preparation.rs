//! The first steps of a pipeline that look at one document at a time, so that any thread of a scan can take them.
//! A document with metadata is never prepared.

use std::{fmt, mem, sync::Arc};

use super::{operator::Flow, parse::Written, sink::Keying, stages::Stage};
use crate::{FieldSet, Variables, raw::Row};

/// Room for what a stage adds to a row.
const SPARE_BYTES: usize = 128;

/// Selects the needed fields of a document, applies the stages that filter or reshape it, and computes its key in the next one.
pub struct Preparation {
    pub(super) fields: Option<FieldSet>,
    pub(super) stages: Vec<Stage>,
    pub(super) keying: Option<Arc<dyn Keying>>,
    variables: Arc<Variables>,
}

impl Preparation {
    /// For a pipeline that needs these `fields`, and starts with these `stages`.
    pub(super) fn new(fields: Option<FieldSet>, stages: &[Written], variables: &Arc<Variables>) -> Self {
        let stages = stages.iter().map(|written| &written.stage).take_while(|stage| stage.works_in_place());
        Self { fields, stages: stages.cloned().collect(), keying: None, variables: variables.clone() }
    }

    /// Replaces `out` by the result for a document, which is empty if a stage has removed it. Returns false if the pipeline must get
    /// the document itself. Takes little memory.
    pub fn apply(&self, document: &[u8], out: &mut Vec<u8>) -> bool {
        let is_rejected = self.rejects(document, out);
        out.clear();
        if is_rejected {
            return true;
        }
        if self.fields.as_ref().is_some_and(|fields| fields.copy(document, out).is_err()) {
            return false;
        }
        let mut spare = Vec::new();
        for stage in &self.stages {
            spare.clear();
            spare.reserve(out.len() + SPARE_BYTES);
            let flow = stage.in_place(
                &Row::light(if out.is_empty() { document } else { out }, &self.variables),
                &mut spare,
            );
            match flow {
                Some(Flow::Written) if spare.len() <= crate::MAX_DOCUMENT_BYTES => mem::swap(out, &mut spare),
                Some(Flow::Same) => {}
                Some(Flow::Nothing) => {
                    out.clear();
                    return true;
                }
                Some(Flow::Written) | None => return false,
            }
        }
        let Some(keying) = &self.keying else { return !out.is_empty() };
        spare.clear();
        spare.reserve(out.len() + SPARE_BYTES);
        let keyed = keying.write_keyed(
            &Row::light(if out.is_empty() { document } else { out }, &self.variables),
            &mut spare,
        );
        out.clear();
        if let Ok(Some(key_length)) = keyed {
            spare.extend_from_slice(&key_length.to_ne_bytes());
            *out = spare;
        }
        keyed.is_ok()
    }

    /// Whether a document is behind the limit of a first sort, so that its fields need no copy. Overwrites `scratch`.
    #[inline]
    pub(super) fn rejects(&self, document: &[u8], scratch: &mut Vec<u8>) -> bool {
        scratch.clear();
        document.len() >= self.variables.thresholds.wide_row_bytes
            && self.fields.is_some()
            && self.stages.is_empty()
            && self
                .keying
                .as_ref()
                .is_some_and(|keying| keying.rejects(&Row::light(document, &self.variables), scratch))
    }

    /// The key and the record in a result of [`Preparation::apply`]; `None` if results are rows.
    #[inline]
    pub(super) fn split_keyed<'p>(&self, prepared: &'p [u8]) -> Option<(&'p [u8], &'p [u8])> {
        let (both, key_length) = self.keying.as_ref().and(prepared.split_last_chunk())?;
        Some(both.split_at(usize::from_ne_bytes(*key_length)))
    }
}

impl fmt::Debug for Preparation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Preparation").field("stages", &self.stages.len()).finish_non_exhaustive()
    }
}
