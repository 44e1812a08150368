//! Carries out steps on a replica set, and changes the model as the manual says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use bson::{Document, doc};
use coffer_client::Client;
use coffer_client::tenants::{
    ChangeTenantRequest, RESTORED_SUFFIX, RestoreTenantRequest, TenantDetails, TenantRestore,
};
use coffer_proto::message;
use coffer_proto::v1::RestoreTarget;
use coffer_proto::v1::restore_target::Target;
use coffer_replica::PausePoint;
use tokio::time::sleep;

use super::checks::{FAILED_RESTORE, FALSE_RECEIPT, LOST_WRITE};
use super::data;
use super::state::{Data, Erasure, Model, Presence, Tenant, VolumeSnapshot};
use super::steps::{Action, Step};
use crate::exit::Exit;
use crate::tests::tenants::decryptor::{Place, Traces};
use crate::tests::tenants::forks::LostHistory;
use crate::tests::tenants::operator::{self, Receipt};
use crate::tests::tenants::{
    eventually, kill_and_restart, set_rule, set_with_quick_elections, ship_log, until_details,
};
use crate::tests::{POLL_INTERVAL, ReplicaSet};

const PASSWORD: &str = "correct horse";

/// How many clients write while their tenant is removed.
const WRITERS_DURING_REMOVAL: usize = 8;

/// The steps of the leader's work on tenants after which a run may kill the leader.
const PAUSE_POINTS: [PausePoint; 7] = [
    PausePoint::TenantRecordStored,
    PausePoint::TenantDatabaseDropped,
    PausePoint::ShreddingOrdered,
    PausePoint::BackupKeysDestroyed,
    PausePoint::RestorePieceStaged,
    PausePoint::RestoreSaved,
    PausePoint::RestoreSwitched,
];

/// A replica set of three members that require logins, with its model.
pub(super) struct Run {
    pub(super) set: ReplicaSet,
    pub(super) model: Model,
    /// A driver with all rights.
    pub(super) operator: Client,
    /// A driver for the login of each tenant.
    pub(super) logins: BTreeMap<String, Client>,
    pub(super) traces: BTreeMap<String, Traces>,
    /// All receipts that each tenant has got, apart from those that repeat an earlier one's claims.
    pub(super) receipts: BTreeMap<String, Vec<Receipt>>,
    /// The members that are gone, and the stores that are forgotten. Only an attestation can settle these places.
    abandoned: BTreeSet<Place>,
    pub(super) attested: BTreeSet<Place>,
    /// The log index of the state that the last restore in place has replaced.
    undo_index: u64,
}

fn store_name(number: usize) -> String {
    format!("store{number}")
}

impl Run {
    pub(super) async fn start() -> Self {
        let mut set = set_with_quick_elections();
        set.require_logins();
        set.elect(3).await;
        let operator = set.client();
        let roles = ["root", "projectOwner"].map(|role| doc! { "role": role, "db": "admin" }).to_vec();
        create_user(&operator, "$external", doc! { "createUser": "CN=operator", "roles": roles }).await;
        operator::set_store(&set, &store_name(0)).await;
        set_rule(&operator).await;
        Self {
            set,
            model: Model::default(),
            operator,
            logins: BTreeMap::new(),
            traces: BTreeMap::new(),
            receipts: BTreeMap::new(),
            abandoned: BTreeSet::new(),
            attested: BTreeSet::new(),
            undo_index: 0,
        }
    }

    /// Carries out a step with its concurrent writes, and checks all promises afterwards.
    pub(super) async fn take(&mut self, step: &Step) {
        eprintln!("{step:?}");
        let before = self.model.tenants.get(&step.tenant).cloned().unwrap_or_default();
        let mut written = Data::default();
        if let Some(tenant) = &step.written_tenant {
            let client = self.operator.clone();
            let writers = if step.action == Action::Remove { WRITERS_DURING_REMOVAL } else { 1 };
            written = data::write_during(&client, tenant, writers, Box::pin(self.act(step))).await;
        } else {
            Box::pin(self.act(step)).await;
        }

        let is_replaced =
            step.action == Action::Restore && step.written_tenant.as_ref() == Some(&step.tenant);
        let mut undoable = before.data.acknowledged.clone();
        if is_replaced {
            // A write before the restore's switch is replaced, and only the undo has it.
            undoable.append(&mut written.acknowledged);
        }
        if let Some(tenant) = &step.written_tenant {
            self.model.tenant(tenant).data.add(&written);
        }
        Box::pin(self.check()).await;
        if step.action == Action::Restore && before.is_serving() {
            self.check_undo(&step.tenant, &undoable).await;
        }
    }

    /// Makes every tenant serve that still can, so that its data is checked, and checks that every erasure can be completed.
    pub(super) async fn finish(mut self) {
        let is_waiting = |tenant: &Tenant| tenant.erasure == Erasure::Waiting;
        self.take_for_all(Action::CancelErasure, is_waiting).await;
        self.take_for_all(Action::Return, Tenant::can_return).await;
        self.take_for_all(Action::ToggleSuspension, |tenant| tenant.is_alive() && tenant.is_suspended).await;
        self.take(&Step::plain(Action::Attest, "")).await;
        self.set.stop().await;
    }

    async fn take_for_all(&mut self, action: Action, condition: impl Fn(&Tenant) -> bool) {
        for name in self.model.names(condition) {
            Box::pin(self.take(&Step::plain(action, &name))).await;
        }
    }

    async fn act(&mut self, step: &Step) {
        let client = &self.operator.clone();
        let name = step.tenant.as_str();
        match step.action {
            Action::SignUp => self.sign_up(name).await,
            Action::Write => {
                let written = data::write(&self.logins[name], name).await;
                self.model.tenant(name).data.add(&written);
                self.model.add_moment(ship_log(client).await);
            }
            Action::PrepareUniqueIndex => {
                data::prepare_unique_index(client, name).await;
                self.model.tenant(name).data.has_prepared_index = true;
                self.model.add_moment(ship_log(client).await);
            }
            Action::SetKey => self.set_key(step).await,
            Action::ToggleSuspension => {
                let tenant = self.model.tenant(name);
                tenant.is_suspended = !tenant.is_suspended;
                set_suspension(client, name, tenant.is_suspended).await;
            }
            Action::Restore => {
                let moment = &self.model.moments[step.moment.unwrap()];
                let restored = moment.tenants[name].data.clone();
                let work = restore(client, name, Some(moment.log_index), "");
                self.undo_index = with_kill(&mut self.set, step.kill_after, work).await.replaced_index;
                self.model.tenant(name).data = restored;
            }
            Action::Remove => {
                if step.kill_after.is_none() && self.model.tenant(name).is_serving() {
                    self.remove_before_a_commit(name).await;
                } else {
                    with_kill(&mut self.set, step.kill_after, remove(client, name)).await;
                }
                self.model.tenant(name).presence = Presence::Removed { store: self.model.store };
            }
            Action::Return => {
                with_kill(&mut self.set, step.kill_after, restore(client, name, None, "")).await;
                self.model.tenant(name).presence = Presence::Present;
            }
            Action::OrderErasure => {
                eventually(async || client.tenants().erase(name, None).await).await;
                self.model.tenant(name).erasure = Erasure::Waiting;
            }
            Action::CancelErasure => {
                eventually(async || client.tenants().cancel_erasure(name).await).await;
                self.model.tenant(name).erasure = Erasure::NotOrdered;
            }
            Action::Erase | Action::EraseDuringRestore => self.erase(step).await,
            Action::ReplaceMember => {
                let victim = self.member_at(step.choice);
                operator::add_member(&mut self.set).await;
                self.abandoned.insert(operator::remove_dead_member(&mut self.set, victim).await);
                self.model.has_unattested_places = true;
                self.reconnect();
            }
            Action::ChangeStore => self.change_store().await,
            Action::ForgetStore => {
                let store = store_name(self.model.forget_store());
                operator::forget_store(&self.set, &store).await;
                self.abandoned.insert(Place::Store(self.set.cluster.clone(), store));
            }
            Action::Attest => {
                self.attested.clone_from(&self.abandoned);
                self.model.has_unattested_places = false;
                operator::attest(client, &self.abandoned).await;
                for name in self.model.names(|tenant| tenant.erasure == Erasure::Done) {
                    Receipt::when_settled(client, &name, &BTreeSet::new()).await;
                }
            }
            Action::RestoreWholeSet => {
                self.prepare_loss().await;
                self.restore_whole_set(step).await;
            }
            Action::Recover => {
                let survivor = self.member_at(step.choice);
                // A recovery may lose the writes that neither the survivor nor the backups have.
                self.set.applied_everywhere(ship_log(client).await).await;
                self.abandoned.extend(operator::lost_places(&self.set));
                self.recover(survivor, &[]).await;
                self.add_two_members().await;
            }
            Action::TakeSnapshot => {
                self.set.applied_everywhere(ship_log(client).await).await;
                let member = self.set.take_volume_snapshot().await;
                self.model.volume_snapshot = Some(VolumeSnapshot { member, store: self.model.store });
            }
            Action::RecoverFromSnapshot => self.recover_from_snapshot(step).await,
            Action::Fork => Box::pin(self.fork(step)).await,
            Action::Damage => self.damage(step).await,
        }
    }

    async fn change_store(&mut self) {
        self.model.former_stores.push(self.model.store);
        self.model.store += 1;
        operator::set_store(&self.set, &store_name(self.model.store)).await;
    }

    async fn fork(&mut self, step: &Step) {
        let survivor = self.member_at(step.choice);
        self.abandoned.extend(operator::lost_places(&self.set));
        let lost = LostHistory::write(&mut self.set, survivor).await;
        self.recover(survivor, &["--without-backups"]).await;
        lost.check_restore(&self.set, &step.tenant, data::databases(&step.tenant).len() as u32).await;
        // The former store has the lost history, to which the recovered replica set adds nothing.
        self.change_store().await;
        // A log index would name a moment of either history.
        self.model.moments.clear();
        self.model.add_moment(ship_log(&self.operator).await);
        self.add_two_members().await;
    }

    async fn damage(&mut self, step: &Step) {
        let id = self.member_at(step.choice);
        self.set.applied_everywhere(ship_log(&self.operator).await).await;
        let serving = self.set.member(id).serving();
        let database =
            serving.engine.databases().id(&data::databases(&step.tenant)[step.choice % 2]).unwrap();
        let file = format!("data/{}/{:016x}/CURRENT", serving.keyring.generation().0, database.0);
        drop(serving);
        self.set.kill(id);
        std::fs::write(self.set.data_dir(id).join(file), "damaged").unwrap();
        let member = self.set.start_member(id).await;
        eventually(async || {
            let engine = &member.serving().engine;
            engine.catalogs().list_collections(database)?;
            ensure!(engine.repairs().damaged().is_empty(), "the repair goes on");
            Ok(())
        })
        .await;
    }

    /// The places for which a cleanup may wait until the operator's next attestation.
    fn waiting_places(&self) -> BTreeSet<Place> {
        match self.model.has_unattested_places {
            true => operator::with_inherited_stores(&self.set, &self.abandoned),
            false => BTreeSet::new(),
        }
    }

    /// The id of one of the running members.
    fn member_at(&self, choice: usize) -> u64 {
        let ids = BTreeSet::from_iter(self.set.members.iter().map(|member| member.id));
        *ids.iter().cycle().nth(choice).unwrap()
    }

    /// Gives all drivers the present members' addresses, as an application's new configuration would.
    fn reconnect(&mut self) {
        self.operator = self.set.client();
        let login = |name: &String| (name.clone(), self.set.client_of(name, PASSWORD));
        self.logins = self.model.tenants.keys().map(login).collect();
    }

    async fn sign_up(&mut self, name: &str) {
        let data = data::write(&self.operator, name).await;
        let roles = vec![doc! { "role": "readWrite", "db": format!("tenant/{name}") }];
        create_user(&self.operator, "admin", doc! { "createUser": name, "pwd": PASSWORD, "roles": roles })
            .await;
        self.logins.insert(name.to_owned(), self.set.client_of(name, PASSWORD));
        self.traces.insert(name.to_owned(), Traces::of(&self.set, name));
        self.model.tenants.insert(name.to_owned(), Tenant { data, ..Tenant::default() });
        self.model.sign_ups += 1;
        self.model.add_moment(ship_log(&self.operator).await);
    }

    /// Removes a tenant, and commits a transaction with an earlier write when the leader has noted the tenant's last state.
    async fn remove_before_a_commit(&mut self, name: &str) {
        let (transaction, id) = data::begin_insert(&self.operator, name).await;
        // The first change of the record refuses the tenant's requests, and the second notes the last state.
        self.set.pause_points.pause_at(&[PausePoint::TenantRecordStored], 1);
        let is_removed = AtomicBool::new(false);
        let removal = async {
            remove(&self.operator, name).await;
            is_removed.store(true, Ordering::Relaxed);
        };
        let commit = async {
            self.set.until_paused(async || is_removed.load(Ordering::Relaxed)).await;
            let is_acknowledged = transaction.commit().await.is_ok();
            self.set.pause_points.resume();
            is_acknowledged
        };
        let ((), is_acknowledged) = tokio::join!(removal, commit);
        let data = &mut self.model.tenant(name).data;
        data.possible.insert(id);
        data.acknowledged.extend(is_acknowledged.then_some(id));
    }

    async fn set_key(&mut self, step: &Step) {
        let key = operator::new_customer_key(&self.set);
        let waiting = self.waiting_places();
        let work = async {
            operator::set_key(&self.operator, &step.tenant, &key).await;
            // Without a kill, the cleanup goes on during the next steps.
            if step.kill_after.is_some() {
                eventually(async || {
                    let pending = operator::pending_places(&self.operator, &step.tenant).await?;
                    ensure!(pending.is_subset(&waiting), "the cleanup waits for {pending:?}");
                    Ok(())
                })
                .await;
            }
        };
        with_kill(&mut self.set, step.kill_after, work).await;
        self.traces.get_mut(&step.tenant).unwrap().add_present_key(&self.set, &step.tenant);
    }

    async fn erase(&mut self, step: &Step) {
        let name = step.tenant.as_str();
        let client = &self.operator;
        let waiting = self.waiting_places();
        let work = async {
            if step.action == Action::EraseDuringRestore {
                let request = restore_request(name, None, RESTORED_SUFFIX);
                eventually(async || client.tenants().restore(request.clone()).await).await;
            }
            eventually(async || client.tenants().erase(name, Some(0)).await).await;
            Receipt::when_settled(client, name, &waiting).await;
        };
        with_kill(&mut self.set, step.kill_after, work).await;
        self.model.tenant(name).erasure = Erasure::Done;

        // The key of a restore's temporary files is only in the member's memory, where the decryptor doesn't look.
        for member in &self.set.members {
            let entries =
                std::fs::read_dir(self.set.data_dir(member.id).join("temporary")).into_iter().flatten();
            for entry in entries.flatten() {
                let is_restore = entry.file_name().to_string_lossy().starts_with("restore-");
                assert!(
                    !is_restore,
                    "{FALSE_RECEIPT}: member {} still has the files of a restore",
                    member.id
                );
            }
        }
    }

    /// Ships all writes, and notes all members as lost.
    async fn prepare_loss(&mut self) {
        self.model.add_moment(ship_log(&self.operator).await);
        self.abandoned.extend(operator::lost_places(&self.set));
    }

    async fn restore_whole_set(&mut self, step: &Step) {
        let position = step.moment.unwrap_or(self.model.moments.len() - 1);
        let moment = &self.model.moments[position];
        let is_from_former_store = moment.store != self.model.store;
        operator::restore_whole_set(&mut self.set, &store_name(moment.store), moment.log_index).await;
        self.model.restore_whole_set(position);
        self.reconnect();
        self.model.store += step.choice % 2;
        operator::set_store(&self.set, &store_name(self.model.store)).await;
        if is_from_former_store {
            self.repeat_orders().await;
        }
    }

    /// A former store lacks the erasures that were ordered or cancelled after the replica set left that store, so the operator repeats them.
    async fn repeat_orders(&self) {
        let tenants = self.operator.tenants();
        for (name, tenant) in &self.model.tenants {
            match tenant.erasure {
                Erasure::NotOrdered => eventually(async || tenants.cancel_erasure(name).await).await,
                Erasure::Waiting => eventually(async || tenants.erase(name, None).await).await,
                Erasure::Done => continue,
            };
            if tenant.presence == Presence::Present {
                set_suspension(&self.operator, name, tenant.is_suspended).await;
            }
        }
    }

    async fn recover_from_snapshot(&mut self, step: &Step) {
        let VolumeSnapshot { member, store } = self.model.volume_snapshot.unwrap();
        self.prepare_loss().await;
        if store != self.model.store {
            let snapshot = self.set.volume_snapshot(member).display().to_string();
            let exit = self.set.try_recovery(member, &["--data-dir", &snapshot]);
            assert_eq!(exit, Exit::Config, "{LOST_WRITE} after a recovery that ignores the present store");
            return self.restore_whole_set(step).await;
        }
        self.set.revert_to_volume_snapshot(member);
        // The earlier receipts were about the directory that the snapshot has replaced.
        self.receipts.clear();
        self.recover(member, &[]).await;
        self.add_two_members().await;
    }

    async fn recover(&mut self, survivor: u64, options: &[&str]) {
        self.model.volume_snapshot = None;
        self.abandoned.remove(&Place::Member(self.set.cluster.clone(), survivor));
        self.model.has_unattested_places = true;
        self.set.recover_from(survivor, options).await;
        self.reconnect();
    }

    async fn add_two_members(&mut self) {
        for _ in 0..2 {
            operator::add_member(&mut self.set).await;
        }
        self.reconnect();
    }

    /// Checks that each of the `acknowledged` writes has survived the last restore in place, or is in the state that undoes that restore.
    async fn check_undo(&self, name: &str, acknowledged: &BTreeSet<i64>) {
        restore(&self.operator, name, Some(self.undo_index), RESTORED_SUFFIX).await;
        let mut ids = data::read(&self.logins[name], name, RESTORED_SUFFIX).await.ids;
        ids.extend(data::read(&self.logins[name], name, "").await.ids);
        let missing = Vec::from_iter(acknowledged.difference(&ids));
        assert!(missing.is_empty(), "{LOST_WRITE} in the undo of a restore of {name}: {missing:?}");
        for database in data::databases(name) {
            let copy = self.operator.database(database + RESTORED_SUFFIX);
            eventually(async || copy.drop().await).await;
        }
    }
}

/// Runs `work`, and kills and restarts the leader if it reaches a pause point after `passes` others.
async fn with_kill<T>(set: &mut ReplicaSet, passes: Option<usize>, work: impl Future<Output = T>) -> T {
    let Some(passes) = passes else { return work.await };
    set.pause_points.pause_at(&PAUSE_POINTS, passes);
    let is_over = AtomicBool::new(false);
    let work = async {
        let outcome = work.await;
        is_over.store(true, Ordering::Relaxed);
        outcome
    };
    let kill = async {
        while !is_over.load(Ordering::Relaxed) {
            if let Some((leader, point)) = set.pause_points.paused() {
                eprintln!("  member {leader} is killed at {point:?}");
                return kill_and_restart(set, leader).await;
            }
            sleep(POLL_INTERVAL).await;
        }
        set.pause_points.resume();
    };
    tokio::join!(work, kill).0
}

async fn create_user(client: &Client, database: &str, command: Document) {
    eventually(async || match client.database(database).run_command(&command).await {
        // An attempt whose answer was lost has created the user.
        Err(error) if error.to_string().contains("already exists") => Ok(()),
        outcome => outcome.map(drop),
    })
    .await;
}

async fn set_suspension(client: &Client, name: &str, is_suspended: bool) {
    let change = message!(ChangeTenantRequest { name: name.to_owned(), is_suspended: Some(is_suspended) });
    eventually(async || client.tenants().change(change.clone()).await).await;
}

async fn remove(client: &Client, name: &str) {
    eventually(async || {
        let outcome = client.tenants().remove(name, true).await;
        let details = client.tenants().describe(name).await?.tenants.remove(0);
        ensure!(details.removed_ms != 0, "{outcome:?}");
        Ok(())
    })
    .await;
}

fn restore_request(name: &str, log_index: Option<u64>, suffix: &str) -> RestoreTenantRequest {
    let target = log_index.map(|index| RestoreTarget { target: Some(Target::LogIndex(index)) });
    message!(RestoreTenantRequest { name: name.to_owned(), target, suffix: suffix.to_owned() })
}

/// Restores a tenant exactly once, and requires success.
async fn restore(client: &Client, name: &str, log_index: Option<u64>, suffix: &str) -> TenantRestore {
    let last_id = |details: &TenantDetails| details.restore.as_ref().map(|restore| restore.id);
    let earlier_id = last_id(&until_details(client, name, |_| true).await);
    eventually(async || {
        // An attempt whose answer was lost may have given the order.
        if last_id(&client.tenants().describe(name).await?.tenants[0]) == earlier_id {
            client.tenants().restore(restore_request(name, log_index, suffix)).await?;
        }
        Ok::<_, coffer_client::Error>(())
    })
    .await;
    let has_finished = |details: &TenantDetails| {
        last_id(details) != earlier_id
            && details.restore.as_ref().is_some_and(|restore| restore.finished_ms != 0)
    };
    let restore = until_details(client, name, has_finished).await.restore.unwrap();
    assert!(restore.failure.is_empty(), "{FAILED_RESTORE}: {restore:?}");
    restore
}
