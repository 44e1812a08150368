//! What of the customer's key is in force on this member.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coffer_keyring::kms::{Finding, KeyName, Kms, MultiRegion, Region, Service, help_codes};
use coffer_keyring::{MemberId, WrapInfo};
use coffer_proto::internal::v1::SettingsRecord;
use coffer_verdict::{Alert, ChangeRefused, KeyStoreRule, WatchedKey};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::absent::AbsentKms;
use super::denied_file::DeniedFile;
use super::inbox::Inbox;
use super::observer::{KeyEvent, KeyObserver};
use super::provider::{ProviderError, build};
use super::region_choice::RegionChoice;
use super::section::{EncryptionSection, Provider};
use super::seed::seed;
use super::silent_file::SilentFile;
use super::small_file::SmallFile;

/// This member's use of the customer key: the settings, the KMS client, the active Region. Shared by the boot, the key
/// monitor and the services.
pub struct KeyAccess {
    config: EncryptionSection,
    member: MemberId,
    state: RwLock<InForce>,
    /// Counts changes of what is watched: settings, the wrap, an operator's choice.
    changes: watch::Sender<u64>,
    inbox: Inbox,
    files: Mutex<Option<Files>>,
    observer: OnceLock<Arc<dyn KeyObserver>>,
    key_store: OnceLock<KeyStoreRule>,
}

/// The files next to the keystore.
struct Files {
    denied: DeniedFile,
    silent: SilentFile,
    choice: SmallFile,
}

struct InForce {
    settings: Arc<SettingsRecord>,
    kms: Arc<dyn Kms>,
    /// The settings that the service was set up for.
    kms_of: Arc<SettingsRecord>,
    /// What wraps this member's master key, if known.
    wrap: Option<WrapInfo>,
    /// The key of the settings before, with its Regions: what wraps may still be that one.
    older: Option<(KeyName, Vec<Region>)>,
    active: Option<Region>,
    pending: Option<Region>,
    choice: Option<RegionChoice>,
    /// A key that an operator said is the right one for the keystore; in memory only.
    trusted: Option<KeyName>,
    replicas: Option<MultiRegion>,
    alerts: BTreeSet<Alert>,
}

impl KeyAccess {
    /// From the configuration: version 0 of the settings.
    ///
    /// # Errors
    /// The provider can't be set up. With encryption off it isn't needed, and a provider that rejects every call is
    /// used.
    pub fn new(config: &EncryptionSection, member: MemberId) -> Result<Arc<Self>, ProviderError> {
        let settings = seed(config);
        let kms: Arc<dyn Kms> = match build(config, member, &settings) {
            Ok(kms) => kms,
            Err(error) if !config.enabled => Arc::new(AbsentKms(error.to_string())),
            Err(error) => return Err(error),
        };
        Ok(Self::with(config, member, kms))
    }

    /// A member whose files are not encrypted, and which knows no service.
    pub fn off() -> Arc<Self> {
        let config = EncryptionSection { enabled: false, ..EncryptionSection::default() };
        Self::with(&config, MemberId(0), Arc::new(AbsentKms("encryption is off".to_owned())))
    }

    /// With a service of the caller's, until settings change the role.
    pub fn with(config: &EncryptionSection, member: MemberId, kms: Arc<dyn Kms>) -> Arc<Self> {
        let settings = Arc::new(seed(config));
        let state = InForce {
            kms_of: settings.clone(),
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
            files: Mutex::new(None),
            observer: OnceLock::new(),
            key_store: OnceLock::new(),
        })
    }

    /// Loads the files next to the keystore, in the directory `dir`: denials, and a Region override.
    pub fn open_files(&self, dir: &Path, key_store: KeyStoreRule) {
        // Said once, at the start.
        let _ = self.key_store.set(key_store);
        let choice = SmallFile::new(dir.join("override.json"));
        match choice.read::<RegionChoice>() {
            Ok(Some(kept)) => {
                tracing::warn!(region = %kept.region, since = %kept.since, "an operator has overridden the Region of this member");
                self.state.write().choice = Some(kept);
            }
            Ok(None) => {}
            Err(error) => {
                tracing::error!(%error, path = %choice.path().display(), "can't read the Region override");
            }
        }
        *self.files.lock() =
            Some(Files { denied: DeniedFile::open(dir), silent: SilentFile::open(dir), choice });
    }

    /// The configuration of this member alone: provider, endpoints, timeouts.
    pub fn config(&self) -> &EncryptionSection {
        &self.config
    }

    /// Who holds the key that wraps this member's master key, or will.
    pub fn provider_name(&self) -> &'static str {
        match self.watched().map_or(Service::Aws, |key| key.cmk.service()) {
            Service::Aws => self.config.provider.name(),
            other => other.name(),
        }
    }

    /// The Region for calls to AWS that are not about the key: the active one, unless the key is in another service.
    pub fn aws_region(&self) -> Option<Region> {
        self.cmk_region().filter(Region::is_of_aws).or_else(|| self.config.aws_home())
    }

    /// Whether public addresses of KMS and STS are refused now.
    pub fn private_network_active(&self) -> bool {
        let required =
            self.config.require_private_network || self.state.read().kms_of.require_private_network;
        self.config.provider == Provider::Aws && required
    }

    /// What an unavailable custom or external key store means to this member's owner.
    pub fn key_store(&self) -> KeyStoreRule {
        self.key_store.get().copied().unwrap_or_default()
    }

    /// Whether a finding of a key test applies here: that the key is in a custom or external key store doesn't, if the
    /// configuration defines what an unavailable store means. That it is currently unavailable does.
    pub fn minds(&self, finding: &Finding) -> bool {
        let lives_there = finding.help_code == help_codes::CUSTOM_KEY_STORE && finding.error_code.is_empty();
        !(lives_there && self.key_store() != KeyStoreRule::Refuse)
    }

    /// The KMS client with the credentials of the current settings. Get a new one for each operation.
    pub fn kms(&self) -> Arc<dyn Kms> {
        self.state.read().kms.clone()
    }

    /// The settings in force here; version 0 are those of the configuration.
    pub fn settings(&self) -> Arc<SettingsRecord> {
        self.state.read().settings.clone()
    }

    /// The key that the settings name; `None` with encryption off, where none needs to be named.
    pub fn cmk(&self) -> Option<KeyName> {
        settings_key(&self.state.read().settings)
    }

    /// The standby key of the replica set's settings. One that only the configuration names may have been removed.
    pub fn standby(&self) -> Option<KeyName> {
        settings_standby(&self.state.read().settings)
    }

    /// The Regions of the settings, home first.
    pub fn regions(&self) -> Vec<Region> {
        settings_regions(&self.state.read().settings)
    }

    /// The home Region of the key that wraps this member's master key: while keys are being changed, the old one's.
    pub fn home(&self) -> Option<Region> {
        self.watched().map(|key| key.home().clone()).or_else(|| self.regions().into_iter().next())
    }

    /// The Region that is used now: home, unless this member failed over or an operator chose another one.
    pub fn active_region(&self) -> Option<Region> {
        let active = self.state.read().active.clone();
        active.or_else(|| self.home())
    }

    /// The Region for calls to the customer key: the active one, or home while the standby key is used.
    pub fn cmk_region(&self) -> Option<Region> {
        self.active_region().filter(|region| !region.is_standby()).or_else(|| self.home())
    }

    /// Whether a denial waits for its confirmation: it blocks a failover, and every change of Region, key or role.
    pub fn denial_pending(&self) -> bool {
        self.state.read().pending.is_some()
    }

    /// Whether Region, key or role may be changed now, with `to` as the Region.
    ///
    /// # Errors
    /// The reason if not.
    pub fn may_change(&self, to: Option<&Region>) -> Result<(), ChangeRefused> {
        if let Some(region) = self.state.read().pending.clone() {
            return Err(ChangeRefused::DenialPending { region });
        }
        match (self.watched(), to) {
            (Some(key), Some(region)) => key.check_region(region),
            _ => Ok(()),
        }
    }

    /// What wraps this member's master key, from the moment that its keystore was read.
    pub fn wrap(&self) -> Option<WrapInfo> {
        self.state.read().wrap.clone()
    }

    /// The key that wraps this member's master key, or will, and its Regions.
    pub fn watched(&self) -> Option<WatchedKey> {
        self.watched_in(&self.state.read())
    }

    /// The same, with the wrap of that moment.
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
        // One that has left the settings counts until the master key is replaced.
        let standby = state.wrap.as_ref().and_then(|wrap| {
            Some((wrap.standby_key().cloned().or_else(|| settings_standby(&state.settings))?, wrap.version))
        });
        Some(WatchedKey { cmk, regions, settings_version: state.settings.version, standby })
    }

    /// The Region that an operator chose for this member.
    pub fn choice(&self) -> Option<RegionChoice> {
        self.state.read().choice.clone()
    }

    /// Where the key has replicas, where KMS said it.
    pub fn replicas(&self) -> Option<MultiRegion> {
        self.state.read().replicas.clone()
    }

    /// Everything that is wrong with the key now.
    pub fn alerts(&self) -> BTreeSet<Alert> {
        self.state.read().alerts.clone()
    }

    /// The service as it would be under other settings, to try them. What is in force stays.
    ///
    /// # Errors
    /// It cannot be set up.
    pub fn provider_for(&self, settings: &SettingsRecord) -> Result<Arc<dyn Kms>, ProviderError> {
        let state = self.state.read();
        if same_provider(&state.kms_of, settings) {
            return Ok(state.kms.clone());
        }
        drop(state);
        build(&self.config, self.member, settings)
    }

    /// Applies newer settings; older or equal ones have no effect. An override of the Region ends with the first
    /// settings that have another key or other Regions than at its start.
    ///
    /// # Errors
    /// The settings are applied, but the KMS client could not be replaced, and still uses the old ones.
    pub fn adopt(&self, settings: SettingsRecord) -> Result<(), ProviderError> {
        if settings.version <= self.settings().version {
            return Ok(());
        }
        let kms = self.provider_for(&settings);
        let (over, kept) = {
            let mut state = self.state.write();
            if settings.version <= state.settings.version {
                return Ok(());
            }
            if let Ok(kms) = &kms {
                state.kms = kms.clone();
                state.kms_of = Arc::new(settings.clone());
            }
            let before = settings_key(&state.settings);
            let same_key =
                before.as_ref().zip(settings_key(&settings)).is_some_and(|(a, b)| a.is_same_key(&b));
            if let Some(before) = before.filter(|_| !same_key) {
                state.older = Some((before, settings_regions(&state.settings)));
            }
            let same = same_key && settings_regions(&state.settings) == settings_regions(&settings);
            let older = |choice: &mut RegionChoice| choice.settings_version < settings.version;
            let over = state.choice.take_if(|choice| older(choice) && !same).is_some();
            // It deviates from these as it did from those.
            let mut kept = state.choice.as_mut().filter(|choice| choice.settings_version < settings.version);
            if let Some(choice) = &mut kept {
                choice.settings_version = settings.version;
            }
            let kept = kept.cloned();
            state.settings = Arc::new(settings);
            (over, kept)
        };
        if over {
            self.forget_choice();
        }
        if let Some(choice) = kept {
            self.keep_choice(&choice);
        }
        self.changed();
        kms.map(|_| ())
    }

    /// This member's master key is wrapped by this from now on: its keystore was read, or replaced.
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

    /// Follows what is watched: the number grows with every change.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Has `observer` hear what happens to the key; the first one that is named.
    pub fn observe(&self, observer: Arc<dyn KeyObserver>) {
        // Named once, by the boot.
        let _ = self.observer.set(observer);
    }

    /// Says that something happened.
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
    /// It can't be stored, and has no effect.
    pub fn choose(&self, region: Option<Region>, by: &str) -> Result<Option<RegionChoice>, String> {
        let version = self.settings().version;
        let choice = region.clone().map(|region| RegionChoice::new(region, version));
        if let Some(files) = self.files.lock().as_ref() {
            let written = match &choice {
                // A member that never had its keys keeps nothing on its disk.
                Some(choice) if files.choice.has_place() => files.choice.replace(choice),
                Some(_) => Ok(()),
                None => files.choice.remove(),
            };
            written.map_err(|error| format!("{}: {error}", files.choice.path().display()))?;
        }
        self.state.write().choice.clone_from(&choice);
        self.event(&KeyEvent::Chosen { region, by: Some(by.to_owned()) });
        self.changed();
        Ok(choice)
    }

    /// An operator confirms `cmk` as the right key for this member's keystore.
    pub fn trust(&self, cmk: KeyName, by: &str) {
        self.event(&KeyEvent::Trusted { cmk: cmk.to_string(), by: by.to_owned() });
        self.state.write().trusted = Some(cmk);
        self.changed();
    }

    /// The key that an operator said is the right one.
    pub fn trusted(&self) -> Option<KeyName> {
        self.state.read().trusted.clone()
    }

    /// The denials that are remembered from before this start.
    pub fn remembered_denials(&self) -> BTreeSet<Region> {
        let Some(key) = self.watched() else { return BTreeSet::new() };
        self.files.lock().as_ref().map(|files| files.denied.of(&key.cmk)).unwrap_or_default()
    }

    /// The denials of `cmk` that a restart must not forget; writes where that is a change.
    pub fn remember_denials(&self, cmk: &KeyName, regions: &BTreeSet<Region>) {
        self.state.write().pending = regions.first().cloned();
        if let Some(files) = self.files.lock().as_mut() {
            files.denied.set(cmk, regions);
        }
    }

    /// For how long home had been silent, as it was noted before this start.
    pub fn remembered_silence(&self) -> Duration {
        let Some(key) = self.watched() else { return Duration::ZERO };
        self.files.lock().as_ref().map(|files| files.silent.lasts(&key.cmk, key.home())).unwrap_or_default()
    }

    /// Notes for how long the home of `key` has been silent; none: it has answered.
    pub fn remember_silence(&self, key: &WatchedKey, lasts: Option<Duration>) {
        if let Some(files) = self.files.lock().as_mut() {
            files.silent.set(&key.cmk, key.home(), lasts);
        }
    }

    /// The Region that is used from now on.
    pub fn use_region(&self, region: &Region) {
        let before = self.active_region();
        self.state.write().active = Some(region.clone());
        if let Some(from) = before.filter(|from| from != region) {
            self.event(&KeyEvent::RegionChanged { from, to: region.clone() });
        }
    }

    /// What KMS says of the key's replicas.
    pub fn found_replicas(&self, replicas: &MultiRegion) {
        if self.state.read().replicas.as_ref() != Some(replicas) {
            self.state.write().replicas = Some(replicas.clone());
        }
    }

    /// Everything that is wrong with the key now. Returns the former alerts if they were others.
    pub(super) fn set_alerts(&self, alerts: &BTreeSet<Alert>) -> Option<BTreeSet<Alert>> {
        let mut state = self.state.write();
        (state.alerts != *alerts).then(|| std::mem::replace(&mut state.alerts, alerts.clone()))
    }

    fn keep_choice(&self, choice: &RegionChoice) {
        if let Some(files) = self.files.lock().as_ref()
            && files.choice.has_place()
            && let Err(error) = files.choice.replace(choice)
        {
            tracing::error!(%error, path = %files.choice.path().display(), "can't be replaced");
        }
    }

    fn forget_choice(&self) {
        tracing::info!("the new settings of the replica set end the Region override");
        self.event(&KeyEvent::Chosen { region: None, by: None });
        if let Some(files) = self.files.lock().as_ref()
            && let Err(error) = files.choice.remove()
        {
            tracing::error!(%error, path = %files.choice.path().display(), "can't be removed");
        }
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

/// Whether both need the same KMS client: it depends on role and network, while key and Region are passed with each call.
pub(crate) fn same_provider(one: &SettingsRecord, other: &SettingsRecord) -> bool {
    one.role_arn == other.role_arn
        && one.external_id == other.external_id
        && one.require_private_network == other.require_private_network
        && (&one.azure_tenant_id, &one.azure_client_id) == (&other.azure_tenant_id, &other.azure_client_id)
}

#[cfg(test)]
mod tests;
