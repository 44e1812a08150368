//! The customer key, settings and KMS client that are in force on this member.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coffer_keyring::kms::{Finding, KeyName, Kms, MultiRegion, Region, Service, help_codes};
use coffer_keyring::{MemberId, WrapInfo};
use coffer_proto::internal::v1::SettingsRecord;
use coffer_verdict::{Alert, ChangeRefused, KeyStoreRule, WatchedKey};
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::absent::AbsentKms;
use super::denied_file::Denials;
use super::inbox::Inbox;
use super::observer::{KeyEvent, KeyObserver};
use super::provider::{ProviderError, build};
use super::region_override::RegionOverride;
use super::runtimes::{Runtimes, confine};
use super::section::{EncryptionSection, Provider};
use super::seed::seed;
use super::silent_file::HomeOutage;
use super::small_file::SmallFile;
use super::state_file::StateFile;

/// This member's use of the customer key: the settings, the KMS client, the active Region. Shared by the boot, the key
/// monitor and the services.
pub struct KeyAccess {
    config: EncryptionSection,
    member: MemberId,
    state: RwLock<InForce>,
    /// Counts the changes that concern the key monitor: of the settings, the master key's wrap, the Region override and
    /// the trusted key.
    changes: watch::Sender<u64>,
    inbox: Inbox,
    files: OnceLock<Files>,
    /// `None` in programs that monitor no key, such as `cofferd restore`.
    runtimes: Option<Runtimes>,
    observer: OnceLock<Arc<dyn KeyObserver>>,
    key_store: OnceLock<KeyStoreRule>,
}

/// The files next to the keystore.
struct Files {
    denied: StateFile<Denials>,
    silent: StateFile<HomeOutage>,
    /// The Region override. The lock is held while the file is written, so the key's monitor must not take it.
    choice: Mutex<SmallFile>,
}

struct InForce {
    settings: Arc<SettingsRecord>,
    kms: Arc<dyn Kms>,
    /// The settings for which the client `kms` was built. They lag behind `settings` if building a new client has
    /// failed.
    kms_settings: Arc<SettingsRecord>,
    /// How this member's master key is wrapped, if known.
    wrap: Option<WrapInfo>,
    /// The previous customer key and its Regions. That key may still wrap this member's master key.
    older: Option<(KeyName, Vec<Region>)>,
    active: Option<Region>,
    pending: Option<Region>,
    choice: Option<RegionOverride>,
    /// A key that an operator has confirmed as the right key for the keystore. Not persisted.
    trusted: Option<KeyName>,
    replicas: Option<MultiRegion>,
    alerts: BTreeSet<Alert>,
}

impl KeyAccess {
    /// Creates the key access from the configuration, which counts as version 0 of the settings.
    ///
    /// # Errors
    /// The provider can't be set up. With encryption off that is no error, and a provider that rejects every call is
    /// used instead.
    pub fn new(config: &EncryptionSection, member: MemberId) -> Result<Arc<Self>, ProviderError> {
        Self::monitored(config, member, None)
    }

    /// As [`Self::new`], for a member whose monitors and calls to key services run on `runtimes`.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn monitored(
        config: &EncryptionSection,
        member: MemberId,
        runtimes: Option<Runtimes>,
    ) -> Result<Arc<Self>, ProviderError> {
        let settings = seed(config);
        let kms: Arc<dyn Kms> = match build(config, member, &settings) {
            Ok(kms) => kms,
            Err(error) if !config.enabled => Arc::new(AbsentKms(error.to_string())),
            Err(error) => return Err(error),
        };
        Ok(Self::assemble(config, member, kms, runtimes))
    }

    /// Creates the key access for a member with encryption off and no key service.
    pub fn off() -> Arc<Self> {
        let config = EncryptionSection { enabled: false, ..EncryptionSection::default() };
        Self::with(&config, MemberId(0), Arc::new(AbsentKms("encryption is off".to_owned())))
    }

    /// Creates the key access with the caller's KMS client, which is used until new settings need another client.
    pub fn with(config: &EncryptionSection, member: MemberId, kms: Arc<dyn Kms>) -> Arc<Self> {
        Self::assemble(config, member, kms, None)
    }

    fn assemble(
        config: &EncryptionSection,
        member: MemberId,
        kms: Arc<dyn Kms>,
        runtimes: Option<Runtimes>,
    ) -> Arc<Self> {
        let settings = Arc::new(seed(config));
        let kms = confine(kms, runtimes.as_ref().map(|runtimes| &runtimes.set_monitor));
        let state = InForce {
            kms_settings: settings.clone(),
            settings,
            kms,
            wrap: None,
            older: None,
            active: None,
            pending: None,
            choice: None,
            trusted: None,
            replicas: None,
            alerts: BTreeSet::new(),
        };
        Arc::new(Self {
            config: config.clone(),
            member,
            state: RwLock::new(state),
            changes: watch::channel(0).0,
            inbox: Inbox::default(),
            files: OnceLock::new(),
            runtimes,
            observer: OnceLock::new(),
            key_store: OnceLock::new(),
        })
    }

    /// Loads the state files next to the keystore in `dir`: the stored denials, the start of an outage of the home
    /// Region, and a Region override. Also sets the rule for unavailable key stores.
    pub fn open_files(&self, dir: &Path, key_store: KeyStoreRule) {
        // Only the boot sets the rule, so a second value can be ignored.
        let _ = self.key_store.set(key_store);
        let choice = SmallFile::new(dir.join("override.json"));
        match choice.read::<RegionOverride>() {
            Ok(Some(kept)) => {
                tracing::warn!(region = %kept.region, since = %kept.since, "an operator has overridden the Region of this member");
                self.state.write().choice = Some(kept);
            }
            Ok(None) => {}
            Err(error) => {
                tracing::error!(%error, path = %choice.path().display(), "can't read the Region override");
            }
        }
        self.files.get_or_init(|| Files {
            denied: StateFile::of_denials(dir),
            silent: StateFile::of_home_outage(dir),
            choice: Mutex::new(choice),
        });
    }

    /// The runtime for work that may wait for a disk or for Raft, and so must leave the threads of the monitors.
    pub(crate) fn member_runtime(&self) -> Handle {
        self.runtimes.as_ref().map_or_else(Handle::current, |runtimes| runtimes.member.clone())
    }

    /// The runtime of the tenants' monitors; `None` in programs that monitor no key.
    pub(crate) fn tenant_runtime(&self) -> Option<&Handle> {
        self.runtimes.as_ref().map(|runtimes| &runtimes.tenant_monitors)
    }

    /// Returns this member's local configuration: provider, endpoints and timeouts.
    pub fn config(&self) -> &EncryptionSection {
        &self.config
    }

    /// Returns the name of the key service that wraps, or will wrap, this member's master key.
    pub fn provider_name(&self) -> &'static str {
        match self.watched().map_or(Service::Aws, |key| key.cmk.service()) {
            Service::Aws => self.config.provider.name(),
            other => other.name(),
        }
    }

    /// Returns the Region for AWS calls that don't concern the key: the customer key's Region or, if the key is not in
    /// AWS, the configuration's AWS Region.
    pub fn aws_region(&self) -> Option<Region> {
        self.cmk_region().filter(Region::is_of_aws).or_else(|| self.config.aws_home())
    }

    /// Whether public addresses of KMS and STS are refused now.
    pub fn private_network_active(&self) -> bool {
        self.config.provider == Provider::Aws && self.requires_private_network()
    }

    /// Whether this member's configuration or the key settings require private addresses of key services.
    pub(crate) fn requires_private_network(&self) -> bool {
        self.config.require_private_network || self.state.read().kms_settings.require_private_network
    }

    /// Returns the configured rule for an unavailable custom or external key store.
    pub fn key_store(&self) -> KeyStoreRule {
        self.key_store.get().copied().unwrap_or_default()
    }

    /// Whether a finding of a key test applies to this member. The finding that the key is in a custom or external key
    /// store is ignored if the configuration defines what an unavailable store means. An actual error of such a store
    /// always applies.
    pub fn finding_applies(&self, finding: &Finding) -> bool {
        let lives_there = finding.help_code == help_codes::CUSTOM_KEY_STORE && finding.error_code.is_empty();
        !(lives_there && self.key_store() != KeyStoreRule::Refuse)
    }

    /// Returns the KMS client with the credentials of the current settings. Call this for each operation, because new
    /// settings can replace the client.
    pub fn kms(&self) -> Arc<dyn Kms> {
        self.state.read().kms.clone()
    }

    /// Returns the settings in force on this member. Version 0 comes from the configuration.
    pub fn settings(&self) -> Arc<SettingsRecord> {
        self.state.read().settings.clone()
    }

    /// Returns the customer key of the settings. Can be `None` only with encryption off.
    pub fn cmk(&self) -> Option<KeyName> {
        settings_key(&self.state.read().settings)
    }

    /// Returns the standby key of the replica set's settings. A standby key in the configuration is ignored, because an
    /// operator may have removed that key since.
    pub fn standby(&self) -> Option<KeyName> {
        settings_standby(&self.state.read().settings)
    }

    /// The Regions of the settings, home first.
    pub fn regions(&self) -> Vec<Region> {
        settings_regions(&self.state.read().settings)
    }

    /// Returns the home Region of the key that wraps this member's master key. During a change of the customer key,
    /// that is the old key's home Region.
    pub fn home(&self) -> Option<Region> {
        self.watched().map(|key| key.home().clone()).or_else(|| self.regions().into_iter().next())
    }

    /// Returns the Region in use: the home Region, unless this member has failed over or an operator has chosen another
    /// Region.
    pub fn active_region(&self) -> Option<Region> {
        let active = self.state.read().active.clone();
        active.or_else(|| self.home())
    }

    /// Returns the Region for calls to the customer key: the active Region, or the home Region while the standby key is
    /// in use.
    pub fn cmk_region(&self) -> Option<Region> {
        self.active_region().filter(|region| !region.is_standby()).or_else(|| self.home())
    }

    /// Whether a denial awaits confirmation. A pending denial blocks a failover, and every change of Region, key or
    /// role.
    pub fn denial_pending(&self) -> bool {
        self.state.read().pending.is_some()
    }

    /// Checks that the Region, the key or the role may be changed now. `to` is the requested Region, if the change
    /// names one.
    ///
    /// # Errors
    /// A denial is pending, or the key can't exist in the Region `to`.
    pub fn may_change(&self, to: Option<&Region>) -> Result<(), ChangeRefused> {
        if let Some(region) = self.state.read().pending.clone() {
            return Err(ChangeRefused::DenialPending { region });
        }
        match (self.watched(), to) {
            (Some(key), Some(region)) => key.check_region(region),
            _ => Ok(()),
        }
    }

    /// Returns how this member's master key is wrapped; `None` before the keystore has been read.
    pub fn wrap(&self) -> Option<WrapInfo> {
        self.state.read().wrap.clone()
    }

    /// Returns the customer key that wraps, or will wrap, this member's master key, with the key's Regions.
    pub fn watched(&self) -> Option<WatchedKey> {
        self.watched_in(&self.state.read())
    }

    /// Returns the results of `watched` and `wrap`, read under one lock so that they match.
    pub(super) fn watched_and_wrap(&self) -> Option<(WatchedKey, Option<WrapInfo>)> {
        let state = self.state.read();
        Some((self.watched_in(&state)?, state.wrap.clone()))
    }

    fn watched_in(&self, state: &InForce) -> Option<WatchedKey> {
        let set = settings_key(&state.settings);
        let cmk = state.wrap.as_ref().map(|wrap| wrap.cmk.clone()).or_else(|| set.clone())?;
        let mut regions = if set.as_ref().is_some_and(|set| set.is_same_key(&cmk)) {
            settings_regions(&state.settings)
        } else {
            // A key that is no longer in the settings keeps its previous Regions.
            let older = state.older.as_ref().filter(|(older, _)| older.is_same_key(&cmk));
            let configured = self.config.cmk().filter(|configured| configured.is_same_key(&cmk));
            older
                .map(|(_, regions)| regions.clone())
                .or_else(|| configured.map(|_| self.config.region_list()))
                .unwrap_or_default()
        };
        if regions.is_empty() {
            regions.push(cmk.region().clone());
        }
        // A standby key that was removed from the settings is monitored until the master key is replaced.
        let standby = state.wrap.as_ref().and_then(|wrap| {
            Some((wrap.standby_key().cloned().or_else(|| settings_standby(&state.settings))?, wrap.version))
        });
        Some(WatchedKey { cmk, regions, settings_version: state.settings.version, standby })
    }

    /// The Region that an operator chose for this member.
    pub fn choice(&self) -> Option<RegionOverride> {
        self.state.read().choice.clone()
    }

    /// Returns the Regions of the key's replicas, once KMS has reported them.
    pub fn replicas(&self) -> Option<MultiRegion> {
        self.state.read().replicas.clone()
    }

    /// Returns the current alerts about the customer key.
    pub fn alerts(&self) -> BTreeSet<Alert> {
        self.state.read().alerts.clone()
    }

    /// Returns a KMS client for `settings`, to test them, without changing the client in force. Reuses the current
    /// client if that fits.
    ///
    /// # Errors
    /// A client for `settings` can't be built.
    pub fn provider_for(&self, settings: &SettingsRecord) -> Result<Arc<dyn Kms>, ProviderError> {
        let state = self.state.read();
        if same_provider(&state.kms_settings, settings) {
            return Ok(state.kms.clone());
        }
        drop(state);
        let runtime = self.runtimes.as_ref().map(|runtimes| &runtimes.set_monitor);
        Ok(confine(build(&self.config, self.member, settings)?, runtime))
    }

    /// Applies `settings` if their version is newer than the current version. A Region override ends if the new
    /// settings have another key or other Regions.
    ///
    /// # Errors
    /// The settings are applied, but the KMS client could not be replaced, and still uses the old settings.
    pub fn adopt(&self, settings: SettingsRecord) -> Result<(), ProviderError> {
        if settings.version <= self.settings().version {
            return Ok(());
        }
        let kms = self.provider_for(&settings);
        let (override_ends, kept) = {
            let mut state = self.state.write();
            if settings.version <= state.settings.version {
                return Ok(());
            }
            if let Ok(kms) = &kms {
                state.kms = kms.clone();
                state.kms_settings = Arc::new(settings.clone());
            }
            let before = settings_key(&state.settings);
            let same_key =
                before.as_ref().zip(settings_key(&settings)).is_some_and(|(a, b)| a.is_same_key(&b));
            if let Some(before) = before.filter(|_| !same_key) {
                state.older = Some((before, settings_regions(&state.settings)));
            }
            let same = same_key && settings_regions(&state.settings) == settings_regions(&settings);
            let older = |choice: &mut RegionOverride| choice.settings_version < settings.version;
            let override_ends = state.choice.take_if(|choice| older(choice) && !same).is_some();
            // The key and Regions are unchanged, so the override carries over to the new version.
            let mut kept = state.choice.as_mut().filter(|choice| choice.settings_version < settings.version);
            if let Some(choice) = &mut kept {
                choice.settings_version = settings.version;
            }
            let kept = kept.cloned();
            state.settings = Arc::new(settings);
            (override_ends, kept)
        };
        if override_ends {
            tracing::info!("the new settings of the replica set end the Region override");
            self.event(&KeyEvent::Chosen { region: None, by: None });
        }
        if (override_ends || kept.is_some())
            && let Err(error) = self.store_choice(kept.as_ref())
        {
            tracing::error!(error, "can't update the stored Region override");
        }
        self.changed();
        kms.map(|_| ())
    }

    /// Records how this member's master key is wrapped, after the keystore was read or replaced.
    pub fn rewrapped(&self, wrap: WrapInfo) {
        {
            let mut state = self.state.write();
            if state.wrap.as_ref() == Some(&wrap) {
                return;
            }
            state.wrap = Some(wrap);
        }
        self.changed();
    }

    /// Subscribes to changes of the settings, the wrap, the Region override and the trusted key. The value counts the
    /// changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Registers the observer of key events. Only the first call has an effect.
    pub fn observe(&self, observer: Arc<dyn KeyObserver>) {
        // Only the boot registers an observer.
        let _ = self.observer.set(observer);
    }

    /// Passes `event` to the observer, if one is registered.
    pub fn event(&self, event: &KeyEvent) {
        if let Some(observer) = self.observer.get() {
            observer.event(event);
        }
    }

    /// Messages from peers and operators, for the current key task.
    pub fn inbox(&self) -> &Inbox {
        &self.inbox
    }

    /// Sets or removes a Region override.
    ///
    /// # Errors
    /// The change can't be stored, and has no effect.
    pub fn choose(&self, region: Option<Region>, by: &str) -> Result<Option<RegionOverride>, String> {
        let version = self.settings().version;
        let choice = region.clone().map(|region| RegionOverride::new(region, version));
        self.store_choice(choice.as_ref())?;
        self.state.write().choice.clone_from(&choice);
        self.event(&KeyEvent::Chosen { region, by: Some(by.to_owned()) });
        self.changed();
        Ok(choice)
    }

    /// Records that the operator `by` has confirmed `cmk` as the right key for this member's keystore.
    pub fn trust(&self, cmk: KeyName, by: &str) {
        self.event(&KeyEvent::Trusted { cmk: cmk.to_string(), by: by.to_owned() });
        self.state.write().trusted = Some(cmk);
        self.changed();
    }

    /// Returns the key that an operator has confirmed for the keystore.
    pub fn trusted(&self) -> Option<KeyName> {
        self.state.read().trusted.clone()
    }

    /// Returns the Regions with a stored denial of the monitored key. Stored denials survive a restart.
    pub fn remembered_denials(&self) -> BTreeSet<Region> {
        let Some(key) = self.watched() else { return BTreeSet::new() };
        self.files.get().map(|files| files.denied.denials_of(&key.cmk)).unwrap_or_default()
    }

    /// Records `regions` as the pending denials of `cmk`. They survive a restart after [`Self::save_state_files`].
    pub fn remember_denials(&self, cmk: &KeyName, regions: &BTreeSet<Region>) {
        self.state.write().pending = regions.first().cloned();
        if let Some(files) = self.files.get() {
            files.denied.set_denials(cmk, regions);
        }
    }

    /// Returns how long the home Region has been unreachable according to `silent.json`, which survives a restart.
    pub fn stored_home_outage(&self) -> Duration {
        let Some(key) = self.watched() else { return Duration::ZERO };
        self.files.get().map(|files| files.silent.lasts(&key.cmk, key.home())).unwrap_or_default()
    }

    /// Records that the home Region of `key` has been unreachable for `lasts`. `None` means that the Region has answered. The record
    /// survives a restart after [`Self::save_state_files`].
    pub fn remember_home_outage(&self, key: &WatchedKey, lasts: Option<Duration>) {
        if let Some(files) = self.files.get() {
            files.silent.set_outage(&key.cmk, key.home(), lasts);
        }
    }

    /// Whether [`Self::save_state_files`] has something to write.
    pub(super) fn has_unsaved_state(&self) -> bool {
        self.files.get().is_some_and(|files| files.denied.needs_save() || files.silent.needs_save())
    }

    /// Writes the denials and the outage of the home Region, if they have changed. Blocks. A failure is logged.
    pub fn save_state_files(&self) {
        if let Some(files) = self.files.get() {
            files.denied.save();
            files.silent.save();
        }
    }

    /// Makes `region` the active Region, and emits an event if that is a change.
    pub fn use_region(&self, region: &Region) {
        let before = self.active_region();
        self.state.write().active = Some(region.clone());
        if let Some(from) = before.filter(|from| from != region) {
            self.event(&KeyEvent::RegionChanged { from, to: region.clone() });
        }
    }

    /// Records the key's replicas as reported by KMS.
    pub fn set_replicas(&self, replicas: &MultiRegion) {
        if self.state.read().replicas.as_ref() != Some(replicas) {
            self.state.write().replicas = Some(replicas.clone());
        }
    }

    /// Replaces the current alerts about the customer key. Returns the previous alerts if they differ.
    pub(super) fn set_alerts(&self, alerts: &BTreeSet<Alert>) -> Option<BTreeSet<Alert>> {
        let mut state = self.state.write();
        (state.alerts != *alerts).then(|| std::mem::replace(&mut state.alerts, alerts.clone()))
    }

    /// Writes the Region override, or with `None` deletes its file. The callers are async, so other threads take over this thread's tasks.
    fn store_choice(&self, choice: Option<&RegionOverride>) -> Result<(), String> {
        let Some(files) = self.files.get() else { return Ok(()) };
        coffer_storage::blocking(|| {
            let file = files.choice.lock();
            let stored = match choice {
                // A member without a keystore directory keeps the override only in memory.
                Some(_) if !file.dir_exists() => Ok(()),
                Some(choice) => file.replace(choice),
                None => file.remove(),
            };
            stored.map_err(|error| format!("{}: {error}", file.path().display()))
        })
    }

    fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }
}

fn settings_key(settings: &SettingsRecord) -> Option<KeyName> {
    KeyName::parse(&settings.cmk_arn).ok()
}

fn settings_standby(settings: &SettingsRecord) -> Option<KeyName> {
    KeyName::parse(&settings.standby_key).ok().filter(|_| settings.version > 0)
}

fn settings_regions(settings: &SettingsRecord) -> Vec<Region> {
    settings.regions.iter().filter_map(|region| Region::parse(region).ok()).collect()
}

/// Whether two settings can share a KMS client. A client depends on the role, the Azure identity and the network rule,
/// while the key and the Region are passed with each call.
pub(crate) fn same_provider(one: &SettingsRecord, other: &SettingsRecord) -> bool {
    one.role_arn == other.role_arn
        && one.external_id == other.external_id
        && one.require_private_network == other.require_private_network
        && (&one.azure_tenant_id, &one.azure_client_id) == (&other.azure_tenant_id, &other.azure_client_id)
}

#[cfg(test)]
mod tests;
