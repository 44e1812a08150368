//! Reads everything in a chain.

use std::collections::HashSet;

use crate::catalog::ListedChain;
use crate::chain::Chain;
use crate::error::{ArchiveError, Result};
use crate::segment::SegmentName;
use crate::snapshot::Manifest;

impl ListedChain {
    /// Decrypts every backup and every segment, and returns what is missing, corrupted or unreadable, each object once.
    ///
    /// # Errors
    /// The store fails.
    pub fn verify(&self, chain: &Chain) -> Result<Vec<ArchiveError>> {
        let mut found = Findings::default();
        let mut read = HashSet::new();
        for backup in &self.backups {
            let databases = found.note(Manifest::read(chain, backup.id))?.map(|manifest| manifest.databases);
            // A database that an increment took over has the same lists.
            let mut is_new = |lists: Vec<_>| read.insert(lists);
            for database in databases
                .iter()
                .flatten()
                .filter(|one| is_new(one.lists.iter().map(|list| list.id.clone()).collect()))
            {
                found.note(chain.read_database(database, |_| Ok(())))?;
            }
        }
        let mut end = None;
        for name in &self.segments {
            if end.is_some_and(|end| end < name.first) {
                found.note::<()>(Err(ArchiveError::damaged(
                    &self.place.name(name),
                    "follows a segment that is missing",
                )))?;
            }
            end = end.max(Some(name.end));
            verify_segment(chain, *name, &mut found)?;
        }
        found.note(chain.dropped())?;
        found.note(chain.erased_tenants())?;
        for name in self.place.tenant_wraps()?.values().flatten() {
            found.note(chain.tenant_wrap(name))?;
        }
        for name in self.place.custom_data()? {
            found.note(chain.note(&name.to_string()))?;
        }
        Ok(found.0)
    }
}

fn verify_segment(chain: &Chain, name: SegmentName, found: &mut Findings) -> Result<()> {
    let Some(mut segment) = found.note(chain.segment(name))? else { return Ok(()) };
    let mut databases = HashSet::new();
    for index in name.first..name.end {
        for (database, _) in
            segment.parts(index).into_iter().filter(|(database, _)| databases.insert(*database))
        {
            found.note(segment.entry(index, database))?;
        }
    }
    Ok(())
}

#[derive(Default)]
struct Findings(Vec<ArchiveError>);

impl Findings {
    fn note<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(ArchiveError::Shredded(_) | ArchiveError::NeedsTenantKey(_)) => {}
            Err(error) if error.is_of_object() => {
                if self.0.iter().all(|known| known.to_string() != error.to_string()) {
                    self.0.push(error);
                }
            }
            result => return result.map(Some),
        }
        Ok(None)
    }
}
