//! Users' `customData`, in an object for each version, so that the erasure of a tenant can destroy the data of its users. The
//! privileges of a role on collections are stored in the same way, under the role's tag.
//!
//! Invariant: a chain has such an object before any backup or segment that has the user's record without the data.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use coffer_proto::internal::v1::DetachedCustomData;

use crate::chain::{Chain, ChainPlace};
use crate::error::{ArchiveError, Result};
use crate::in_flight::InFlight;

const FOLDER: &str = "users/";

/// How many calls to the store run at once. The objects are tiny, and there can be tens of thousands.
const CALLS_AT_ONCE: usize = 16;

/// The name of an object with one version of a user's `customData`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CustomDataName {
    user_tag: u64,
    revision: u64,
}

impl CustomDataName {
    fn of(detached: &DetachedCustomData) -> Self {
        Self { user_tag: detached.user_tag, revision: detached.revision }
    }

    fn parse(name: &str) -> Option<Self> {
        let (user_tag, revision) = name.split_once('-')?;
        let number = |text| u64::from_str_radix(text, 16).ok();
        Some(Self { user_tag: number(user_tag)?, revision: number(revision)? })
    }
}

impl fmt::Display for CustomDataName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{FOLDER}{:016x}-{:016x}", self.user_tag, self.revision)
    }
}

impl ChainPlace {
    /// Lists the objects with `customData` of all users.
    pub(crate) fn custom_data(&self) -> Result<BTreeSet<CustomDataName>> {
        let listed = self.store.list(&self.name(FOLDER))?;
        Ok(listed.iter().filter_map(|object| CustomDataName::parse(&object.name)).collect())
    }

    /// Lists the objects of the users and roles whose tags are in `last_revisions`, up to the revision that each tag has there.
    ///
    /// # Errors
    /// The store fails.
    pub fn custom_data_of(&self, last_revisions: &BTreeMap<u64, u64>) -> Result<Vec<CustomDataName>> {
        if last_revisions.is_empty() {
            return Ok(Vec::new());
        }
        let is_wanted = |name: &CustomDataName| {
            last_revisions.get(&name.user_tag).is_some_and(|last| name.revision <= *last)
        };
        Ok(self.custom_data()?.into_iter().filter(is_wanted).collect())
    }

    /// Deletes objects with `customData`. A restore then has the users without that data.
    ///
    /// # Errors
    /// The store fails, or an object is locked.
    pub fn delete_custom_data(&self, names: &[CustomDataName]) -> Result<()> {
        self.store.delete_many(&Vec::from_iter(names.iter().map(|name| self.name(name))), &mut || Ok(()))
    }
}

impl Chain {
    /// Stores the versions of `customData` that a backup has left out, unless the chain has them already.
    ///
    /// # Errors
    /// The store fails.
    pub fn complete_custom_data(&self, mut detached: Vec<DetachedCustomData>) -> Result<()> {
        if !detached.is_empty() {
            let stored = self.place().custom_data()?;
            detached.retain(|version| !stored.contains(&CustomDataName::of(version)));
        }
        self.put_custom_data(detached)
    }

    /// Stores versions of `customData`. Storing a version again changes nothing.
    pub(crate) fn put_custom_data(&self, detached: Vec<DetachedCustomData>) -> Result<()> {
        let put = |chain: &Self, version: DetachedCustomData| {
            chain.put_note(&CustomDataName::of(&version).to_string(), &version.data)
        };
        self.call_for_each(detached, put).map(drop)
    }

    /// Returns `wanted` in the same order, each with its data. The data stays empty if an erasure has deleted the object,
    /// or if the object is damaged: the note about one user is no reason to fail a restore.
    ///
    /// # Errors
    /// The store fails, or an object is archived.
    pub fn read_custom_data(&self, wanted: Vec<DetachedCustomData>) -> Result<Vec<DetachedCustomData>> {
        self.call_for_each(wanted, |chain, version| {
            let data = match chain.note(&CustomDataName::of(&version).to_string()) {
                Err(error) if error.is_of_object() && !matches!(error, ArchiveError::Archived(_)) => None,
                read => read?,
            };
            Ok(DetachedCustomData { data: data.unwrap_or_default().into(), ..version })
        })
    }

    /// Runs `call` for several versions at once, and returns the results in the order of `versions`.
    fn call_for_each<T: Send + 'static>(
        &self,
        versions: Vec<DetachedCustomData>,
        call: fn(&Self, DetachedCustomData) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut running = InFlight::new(CALLS_AT_ONCE);
        let mut results = Vec::with_capacity(versions.len());
        for version in versions {
            if !running.has_room() {
                results.extend(running.wait()?);
            }
            let chain = self.clone();
            running.start(move || call(&chain, version))?;
        }
        while let Some(result) = running.wait()? {
            results.push(result);
        }
        Ok(results)
    }
}
