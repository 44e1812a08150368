//! `cofferd backup keys`: which keys and replicas decrypt the backups in a store, and their states now.

use std::collections::BTreeMap;
use std::io::Write;

use coffer_archive::{Catalog, ListedChain};
use coffer_keys::cmk::EncryptionSection;
use coffer_keys::inventory::describe_all;
use coffer_proto::inventory::{self, KeyInventory, KeyUse};
use coffer_storage::Clock;
use tokio::runtime::Handle;

use super::RestoreError;
use super::source::access;

pub(super) fn print(
    url: &str,
    catalog: &Catalog,
    encryption: &EncryptionSection,
    out: &mut impl Write,
) -> Result<(), RestoreError> {
    // By key, and by whether only an older head is under it: the chains, and the end of their last backup.
    let mut opened = BTreeMap::<(String, bool), (u64, i64)>::new();
    let clock = Clock::system();
    let mut list = KeyInventory { updated_ms: clock.now_ms(), ..KeyInventory::default() };
    for chain in &catalog.chains {
        let until_ms = chain.backups.iter().map(|backup| backup.kept_until_ms).max().unwrap_or(0);
        for (arn, is_rewrapped) in keys_of(chain) {
            // One name for all replicas.
            let arn = if arn.is_empty() { arn } else { list.key_mut(&arn).cmk_arn.clone() };
            let (chains, last_ms) = opened.entry((arn, is_rewrapped)).or_default();
            (*chains, *last_ms) = (*chains + 1, until_ms.max(*last_ms));
        }
    }
    for ((arn, is_rewrapped), (chains, until_ms)) in opened {
        let backups = KeyUse::backups(url, false, chains, until_ms);
        list.uses_mut(&arn).push(if is_rewrapped { backups.rewrapped() } else { backups });
    }
    Handle::current().block_on(describe_all(&*access(encryption)?, &mut list, &clock));
    inventory::lines(&list).iter().try_for_each(|line| writeln!(out, "{line}"))?;
    if !catalog.archived.is_empty() || !catalog.problems.is_empty() {
        writeln!(out, "The keys of chains that can't be read may be missing.")?;
    }
    Ok(())
}

fn keys_of(chain: &ListedChain) -> impl Iterator<Item = (String, bool)> {
    let own = (chain.head.cmk().map(ToString::to_string).unwrap_or_default(), false);
    let standby = chain.head.standby().map(|standby| (standby.to_string(), false));
    [own].into_iter().chain(standby).chain(chain.former_cmks().into_iter().map(|cmk| (cmk.to_string(), true)))
}
