//! What a recovery takes from backups whose later entries it gives up.

use std::collections::BTreeSet;

use coffer_archive::{Chain, Target};
use coffer_backup::{History, Recovery, Replayed, ShippedLog, ledger};
use coffer_keyring::DatabaseId;
use coffer_keys::tenants::store;
use coffer_proto::MANAGED_KEY;
use coffer_storage::{Amendments, Engine};

use crate::restore::RestoreError;
use crate::restore::later::{Earlier, Latest, Records, carry_over};
use crate::restore::source::warn;
use crate::restore::tenants::Erasures;

/// The end of the entries that only the backups have.
pub(super) struct GivenUp {
    /// The index of the survivor's own last entry.
    last_index: u64,
    latest: Records,
    /// The chain with the latest state, and with the tenants' newest keys.
    chain: Chain,
}

impl GivenUp {
    /// Reads the latest state in the `shipped` backups of `replica_set`. Returns `None`, with a warning, if that state can't be read. Blocks.
    pub(super) fn read(
        engine: &Engine,
        replica_set: &str,
        ShippedLog { catalog, cmks, .. }: &ShippedLog,
        last_index: u64,
    ) -> Result<Option<Self>, RestoreError> {
        let own = Records::of(engine, replica_set, engine.now_ms())?;
        let Some(latest) =
            own.latest(catalog, cmks, (u64::MAX, last_index), &engine.databases().temporary_dir())
        else {
            return Ok(None);
        };
        Ok(Some(Self { last_index, latest, chain: catalog.plan(Target::Latest)?.chain.open(cmks)? }))
    }

    /// Returns the records with which the survivor's `engine` goes on, and the databases that it must drop, because they were erased with
    /// a tenant. `term` is the term of the recovery. Blocks.
    pub(super) fn carry_over(
        &self,
        engine: &Engine,
        term: u64,
    ) -> Result<(Amendments, BTreeSet<DatabaseId>), RestoreError> {
        let now_ms = engine.now_ms();
        let own = Records::of(engine, self.latest.ledger.replica_set(), now_ms)?;
        let log_index = self.last_index + 1;
        let history = History::of_term(0, &[Recovery { term, log_index }]);
        let mut state = Replayed { index: self.last_index, time_ms: now_ms, ..Replayed::default() };
        // The survivor has the keys of the erased tenants, and so carries out the erasures again, whatever the chain has noted.
        let (mut amendments, changes) = carry_over(
            Earlier { engine, records: &own, state: &mut state },
            (&self.chain, &Erasures::default()),
            Some(Latest { records: &self.latest, history: &history }),
        )?;
        for name in changes.homeless.iter().filter_map(|id| engine.databases().name(*id)) {
            warn(format!(
                "the database {name:?} has become a tenant's since, whose name or patterns are another tenant's here: convert it again"
            ));
        }
        for place in self.latest.ledger.stores_unknown_to(&own.ledger, log_index, now_ms) {
            ledger::put_restored(&mut amendments, &place);
        }
        for (tenant, _) in amendments.tenants().all() {
            let before = own.tenant(tenant).map(|past| past.record);
            let has_former_keys = before.map_or_else(
                || store::is_erased(tenant),
                |before| (&before.key, &before.former_keys) != (&tenant.key, &tenant.former_keys),
            );
            if has_former_keys {
                let mut tenant = tenant.clone();
                store::begin_cleanup(
                    &mut tenant,
                    before.is_some_and(|before| before.key == MANAGED_KEY),
                    now_ms,
                );
                amendments.put_tenant(tenant);
            }
        }
        Ok((amendments, changes.erased))
    }
}
