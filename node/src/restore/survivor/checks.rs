//! Finds the obstacles to a recovery, without changing anything: whatever may have writes that the recovery would lose.

use std::io::Write;
use std::time::Duration;

use coffer_archive::time_text;
use coffer_backup::{Backups, NamedBackups, ShippedEnd, ShippedLog};
use coffer_keyring::planted;
use coffer_replica::transport::ask_peer_record;
use coffer_storage::Engine;
use coffer_storage::raft::LogId;
use tokio::runtime::Handle;

use super::directory::Directory;
use crate::args::RecoverArgs;
use crate::config::Config;
use crate::restore::RestoreError;
use crate::restore::source::{locate, named_cmks, warn};
use crate::restore::tenants::secret_opener;

/// How long another member may take to show that it still runs.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The last part of each advice about backups that a recovery can't use.
const WITHOUT_BACKUPS: &str = "--without-backups would give up the later writes";

/// The warning for backups from which a recovery takes nothing, although they may be further.
const UNKNOWN_ORDERS: &str = "The erasures and changes of keys that tenants have ordered without this member may be unknown: order them again";

/// The checks of one run of `cofferd recover`. All methods block.
pub(super) struct Checks<'a> {
    pub(super) args: &'a RecoverArgs,
    pub(super) config: &'a Config,
    pub(super) survivor: &'a Directory,
    /// The obstacles so far, each with its advice.
    pub(super) obstacles: Vec<String>,
}

impl Checks<'_> {
    /// Prints how far the survivor's directory and those of `--compare` are. Each directory that is further is an obstacle.
    /// Returns the survivor's last log entry.
    pub(super) fn compare_directories(&mut self, out: &mut impl Write) -> Result<LogId, RestoreError> {
        let mut show = |directory: &Directory| {
            let position = directory.position()?;
            let path = directory.options.data_dir.display();
            writeln!(
                out,
                "member {} in {path}: {position}; {}",
                directory.member_id(),
                directory.log.founding()
            )?;
            Ok::<_, RestoreError>(position.last)
        };
        let own = show(self.survivor)?;
        for path in &self.args.compare {
            let mut config = self.config.clone();
            config.storage.data_dir.clone_from(path);
            let other = Directory::open(&config)?;
            let last = show(&other)?;
            let [own_founding, founding] = [self.survivor, &other].map(|directory| directory.log.founding());
            if founding.prevails_over(&own_founding) || (founding == own_founding && last > own) {
                self.obstacles.push(format!(
                    "member {} in {} is further: recover from that one",
                    other.member_id(),
                    path.display()
                ));
            }
        }
        Ok(own)
    }

    /// Adds an obstacle for each other member of the survivor's founding that still answers. Such a member may be further, or even part of a
    /// working majority.
    pub(super) fn look_for_running_members(&mut self) {
        let Directory { keys, log, .. } = self.survivor;
        let member = &keys.member;
        member.set_routes(self.config.cluster.routes());
        // After an interrupted recovery, the other members are no longer peers.
        let mut others = log.lost_members();
        others.extend(member.peers());
        for (id, address) in others {
            let question = ask_peer_record(member, id, member.dialled(id, &address), PEER_TIMEOUT);
            if let Ok(answer) = Handle::current().block_on(question)
                && answer.other_founding.is_none_or(|theirs| theirs.prevails_over(&log.founding()))
            {
                self.obstacles
                    .push(format!("member {id} still runs at {address}: stop it, and compare its directory"));
            }
        }
    }

    /// Prints how far the backups are, and adds an obstacle if they may have entries that the survivor can't take. With
    /// `--without-backups`, the backups are no obstacle, and are read only for the tenants' later erasures and keys.
    pub(super) fn read_backups(
        &mut self,
        backups: &Backups,
        engine: &Engine,
        out: &mut impl Write,
    ) -> Result<Option<ShippedLog>, RestoreError> {
        let RecoverArgs { from, access, .. } = self.args;
        let Config { cluster, encryption, .. } = self.config;
        let named = NamedBackups {
            store: from.as_ref().map(|url| locate(url, access, encryption)).transpose()?,
            cmks: named_cmks(access)?,
            accepts_plain: access.accept_unencrypted,
        };
        let read = ShippedLog::read(backups, engine, &self.survivor.log, &named, |chain| {
            let opener = secret_opener(&chain, encryption, cluster.member_id());
            chain.with_tenant_keys(opener)
        });
        let shipped = match read {
            Ok(Some(shipped)) => shipped,
            Ok(None) => return Ok(None),
            Err(error) if self.args.without_backups => {
                let error = RestoreError::from(error);
                warn(format!("the backups can't be read ({error}). {UNKNOWN_ORDERS}"));
                return Ok(None);
            }
            Err(error) => {
                let error = RestoreError::from(error);
                self.obstacles.push(format!(
                    "the backups may be further, but can't be read ({error}): repair that, or name their present store with --from. \
                     {WITHOUT_BACKUPS}, and undo the later erasures of tenants"
                ));
                return Ok(None);
            }
        };
        if let Some(ShippedEnd { index, time_ms, store_url }) = &shipped.end {
            let time = time_text(*time_ms);
            writeln!(out, "the backups: log index {index}, all writes until {time}, in {store_url}")?;
            // Planted: the recovery trusts the survivor although the backups have moved on.
            if !shipped.reaches_survivor && !self.args.without_backups && !planted!(RecoveryIgnoresMovedStore)
            {
                self.obstacles.push(format!(
                    "the backups are further, and their log doesn't reach back to this member's: use `cofferd restore` with the \
                     store {store_url}. {WITHOUT_BACKUPS}"
                ));
            }
        }
        if let Some(time) = shipped.other_history_until_ms.map(time_text) {
            writeln!(
                out,
                "the backups have another history, until {time}, with writes that this member lacks: only `cofferd restore` has those"
            )?;
            warn(UNKNOWN_ORDERS);
        }
        Ok(Some(shipped))
    }
}
