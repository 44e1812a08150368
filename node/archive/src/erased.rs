//! The notes by which a restore to an earlier moment knows which tenants were erased since.

use coffer_proto::internal::v1::ErasedTenant;
use prost::Message;

use crate::chain::Chain;
use crate::error::Result;
use crate::object::{Kind, decode};

impl Chain {
    /// Notes an erasure, unless the chain has its note.
    ///
    /// # Errors
    /// The store fails.
    pub fn note_erasure(&self, erased: &ErasedTenant) -> Result<()> {
        let id = erased.record.as_ref().map_or(0, |tenant| tenant.id);
        self.put_note(&format!("erased/{id}"), &erased.encode_to_vec())
    }

    /// All erasures that were noted, in the order in which they happened.
    ///
    /// # Errors
    /// The store fails, or a note is corrupted.
    pub fn erased_tenants(&self) -> Result<Vec<ErasedTenant>> {
        let read = |id| {
            let name = self.place().name(format_args!("erased/{id}"));
            decode(&name, self.object(&name, Kind::Note)?.only(self.key())?)
        };
        let mut all: Vec<ErasedTenant> =
            self.place().numbers("erased/", "")?.into_iter().map(read).collect::<Result<_>>()?;
        all.sort_by_key(|erased| erased.log_index);
        Ok(all)
    }
}
