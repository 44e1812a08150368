//! Where objects are kept. [`Backend`] is what a directory or a bucket can do; [`Store`] makes that dependable.

mod batches;
mod bucket;
mod directory;
mod location;
mod retry;
mod versions;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use coffer_keyring::ClusterId;
use tokio_util::sync::CancellationToken;

pub use batches::BeforeBatch;
pub use directory::Directory;
pub use location::{Location, open};
pub use retry::{OUTAGE_LIMIT, Retries, Waiter};

use crate::error::{ArchiveError, Result};

/// Marks a store. The mount point of a share that is not mounted lacks it.
pub const MARKER: &str = "store.json";

/// The folder with the [ids](Store::ids) of a store.
const IDS: &str = "ids/";

/// Largest object that is read: a pack or a segment, and the largest log entry beyond it.
pub const MAX_OBJECT_BYTES: usize = 128 << 20;

/// Most entries of a folder: a segment each second for three weeks.
const MAX_LISTED: usize = 2_000_000;

/// A failed call to a [`Backend`].
#[derive(Clone, Debug)]
pub struct Failure {
    /// What the store said.
    pub why: String,
    /// Whether the same call may succeed in a moment.
    pub transient: bool,
    /// Whether the object must first be restored from an archive storage class.
    pub archived: bool,
    /// Whether a retention lock or a hold forbids the call.
    pub locked: bool,
}

impl Failure {
    /// An error that a retry doesn't fix.
    pub fn lasting(why: impl ToString) -> Self {
        Self { why: why.to_string(), transient: false, archived: false, locked: false }
    }
}

/// An entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its name within the folder.
    pub name: String,
    /// `None` for a folder.
    pub size: Option<u64>,
    /// Whether the object is in an archive storage class, and can't be read until the store's owner restores it.
    pub is_archived: bool,
}

/// The settings with which a service keeps an object's bytes after all versions of the object were deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletionSettings {
    /// How long a deleted object can still be recovered through the service's soft delete. Zero if soft delete is off.
    pub soft_delete: Duration,
    /// The buckets or containers to which the service replicates objects. Deletions don't reach these replicas.
    pub replicas: Vec<String>,
    /// The settings that could not be read, each as a phrase that names the setting and the missing permission.
    pub unreadable: Vec<String>,
}

/// Objects by names whose parts are separated by `/`. Each call is one try.
pub trait Backend: Send + Sync {
    /// Stores an object durably, locked until a time if the store has locks. False if the name is taken.
    fn put(&self, name: &str, bytes: Bytes, needed_until_ms: Option<i64>) -> Result<bool, Failure>;
    /// Reads an object, or at least [`MAX_OBJECT_BYTES`] of it.
    fn get(&self, name: &str) -> Result<Option<Bytes>, Failure>;
    /// The size of an object.
    fn size(&self, name: &str) -> Result<Option<u64>, Failure>;
    /// What is directly in a folder, whose name is empty or ends with `/`. Recent objects may be missing.
    fn list(&self, folder: &str) -> Result<Vec<Listed>, Failure>;
    /// Deletes an object with all its versions, if it exists.
    fn delete(&self, name: &str) -> Result<(), Failure>;
    /// Deletes several objects like [`Backend::delete`], in as few requests as the service allows. After a failure, any
    /// of the objects may still exist.
    fn delete_batch(&self, names: &[String]) -> Result<(), Failure> {
        names.iter().try_for_each(|name| self.delete(name))
    }
    /// Reads the settings with which the service keeps deleted objects. A missing permission is not a failure.
    fn deletion_settings(&self) -> Result<DeletionSettings, Failure> {
        Ok(DeletionSettings::default())
    }
    /// The objects under a delete marker or an overwrite whose names start with `prefix`, and come after `after`.
    fn hidden(&self, _prefix: &str, _after: &str) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }
    /// Deletes what hides an object.
    fn undelete(&self, _name: &str) -> Result<(), Failure> {
        Ok(())
    }
    /// What the credentials lack to find or read hidden objects.
    fn missing_permission(&self) -> Result<Option<&'static str>, Failure> {
        Ok(None)
    }
    /// How many listings have left out hidden objects so far, because the credentials may not list versions.
    fn denied_listings(&self) -> u64 {
        0
    }
    /// Makes the next listing ask for versions, even if the service has just refused them.
    fn forget_refusal(&self) {}
}

/// A store whose calls are retried, and whose writes are confirmed. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    backend: Arc<dyn Backend>,
    retries: Retries,
    pass: Option<Arc<Pass>>,
}

/// What the clones of a store from [`Store::for_one_pass`] have in common.
#[derive(Default)]
struct Pass {
    /// The error of the first call that has used up its retries.
    outage: OnceLock<ArchiveError>,
    /// How many objects or batches the store was asked to delete.
    deletions: AtomicU64,
    /// [`Backend::denied_listings`] at the start of the pass.
    denied_listings_before: u64,
}

impl Store {
    /// A store on `backend`.
    pub fn new(backend: Arc<dyn Backend>) -> Self {
        Self { backend, retries: Retries::default(), pass: None }
    }

    /// The same store, whose calls fail once `cancel` is set.
    #[must_use]
    pub fn until(&self, cancel: CancellationToken) -> Self {
        self.with_retries(self.retries.clone().until(cancel))
    }

    /// The same store with another policy for retries, which also replaces the token of [`Store::until`].
    #[must_use]
    pub fn with_retries(&self, retries: Retries) -> Self {
        Self { retries, ..self.clone() }
    }

    /// The same store for one pass of work that continues after errors. Once a call has failed because of an outage, all later calls
    /// fail at once, so that the pass doesn't wait for thousands of calls in a row.
    #[must_use]
    pub fn for_one_pass(&self) -> Self {
        self.backend.forget_refusal();
        let pass = Pass { denied_listings_before: self.backend.denied_listings(), ..Pass::default() };
        Self { pass: Some(Arc::new(pass)), ..self.clone() }
    }

    /// Checks that no listing since [`Store::for_one_pass`] has left out hidden objects, so that what the pass has not found is gone.
    ///
    /// # Errors
    /// The credentials were denied a listing of versions.
    pub fn check_listings_in_pass(&self) -> Result<()> {
        if self.backend.denied_listings() == self.pass.as_ref().map_or(0, |pass| pass.denied_listings_before)
        {
            return Ok(());
        }
        Err(ArchiveError::Refused(
            "the bucket may have backups under delete markers, which the credentials can't list: allow s3:ListBucketVersions".to_owned(),
        ))
    }

    /// A number that grows whenever a store from [`Store::for_one_pass`] is asked to delete something.
    pub fn deletions_in_pass(&self) -> u64 {
        self.pass.as_ref().map_or(0, |pass| pass.deletions.load(Ordering::Relaxed))
    }

    /// The same store, which retries at once.
    #[must_use]
    pub fn without_pauses(self) -> Self {
        Self { retries: self.retries.without_pauses(), ..self }
    }

    /// Makes this place a store, if it isn't one.
    ///
    /// # Errors
    /// The store fails.
    pub fn mark(&self) -> Result<()> {
        match self.size(MARKER)? {
            Some(_) => Ok(()),
            None => self.put(MARKER, Bytes::from_static(b"{\"coffer_backup_store\":1}\n"), None),
        }
    }

    /// The ids that the replica set `cluster` has given this store. There are several only if stores were merged. An id is the name of
    /// an object, so it stays readable in an archive storage class.
    ///
    /// # Errors
    /// The store fails.
    pub fn ids(&self, cluster: &ClusterId) -> Result<Vec<String>> {
        Ok(self.list(&format!("{IDS}{cluster}/"))?.into_iter().map(|object| object.name).collect())
    }

    /// Notes that the replica set `cluster` knows this store by the id `id`.
    ///
    /// # Errors
    /// The store fails.
    pub fn add_id(&self, cluster: &ClusterId, id: &str) -> Result<()> {
        self.put(&format!("{IDS}{cluster}/{id}"), Bytes::from_static(b"\n"), None)
    }

    /// Checks that this place is a store, so that what it lacks is really gone.
    ///
    /// # Errors
    /// It is not, or it fails.
    pub fn check(&self) -> Result<()> {
        let why = "it does not exist: check the URL, and that the share is mounted".to_owned();
        // No lock protects the marker, so backups count without it.
        let has_backups = || match self.list("") {
            Err(error) if error.is_outage() => Err(error),
            listed => Ok(listed.is_ok_and(|all| all.iter().any(|one| ClusterId::parse(&one.name).is_ok()))),
        };
        if self.size(MARKER)?.is_some() || has_backups()? {
            return Ok(());
        }
        Err(ArchiveError::Store {
            action: "read",
            name: MARKER.to_owned(),
            why,
            transient: false,
            locked: false,
        })
    }

    /// Stores an object, and returns when the store shows it.
    ///
    /// # Errors
    /// The store fails, or has other content under this name.
    pub fn put(&self, name: &str, bytes: Bytes, needed_until_ms: Option<i64>) -> Result<()> {
        let lost = || Failure {
            transient: true,
            ..Failure::lasting("the store acknowledged it, but doesn't have it")
        };
        // The answer to the upload is kept while only the confirmation fails, so that a retry doesn't upload the object again.
        let mut answer = None;
        let is_ours = self.retry("write", name, || {
            let is_new = match answer {
                Some(is_new) => is_new,
                None => *answer.insert(self.backend.put(name, bytes.clone(), needed_until_ms)?),
            };
            let is_ours = match is_new {
                true => (self.backend.size(name)? == Some(bytes.len() as u64)).then_some(true),
                // The name was probably taken by an earlier try whose answer was lost.
                false => self.backend.get(name)?.map(|stored| stored == bytes),
            };
            answer = None;
            is_ours.ok_or_else(lost)
        })?;
        if is_ours { Ok(()) } else { Err(ArchiveError::Exists(name.to_owned())) }
    }

    /// Reads an object.
    ///
    /// # Errors
    /// The store fails.
    pub fn get(&self, name: &str) -> Result<Option<Bytes>> {
        self.retry("read", name, || self.backend.get(name))
    }

    /// Reads an object that must exist.
    ///
    /// # Errors
    /// The store fails, or lacks it.
    pub fn require(&self, name: &str) -> Result<Bytes> {
        self.get(name)?.ok_or_else(|| ArchiveError::missing(name))
    }

    /// The size of an object.
    ///
    /// # Errors
    /// The store fails.
    pub fn size(&self, name: &str) -> Result<Option<u64>> {
        self.retry("read", name, || self.backend.size(name))
    }

    /// What is directly in a folder, sorted by name.
    ///
    /// # Errors
    /// The store fails.
    pub fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        let mut listed = self.retry("list", folder, || self.backend.list(folder))?;
        listed.sort_by(|one, other| one.name.cmp(&other.name));
        listed.dedup();
        Ok(listed)
    }

    /// Whether any object is listed below a folder. A directory can have empty folders, from writes that failed.
    ///
    /// # Errors
    /// The store fails.
    pub fn has_objects(&self, folder: &str) -> Result<bool> {
        for Listed { name, size, .. } in self.list(folder)? {
            if size.is_some() || self.has_objects(&format!("{folder}{name}/"))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// The store fails, or the object is locked.
    pub fn delete(&self, name: &str) -> Result<()> {
        self.pass.iter().for_each(|pass| _ = pass.deletions.fetch_add(1, Ordering::Relaxed));
        self.retry("delete", name, || self.backend.delete(name))
    }

    /// The settings with which the service keeps deleted objects. A service that refuses to answer has unreadable settings.
    ///
    /// # Errors
    /// The store has an outage.
    pub fn deletion_settings(&self) -> Result<DeletionSettings> {
        match self.retry("read", "the settings for deleted objects", || self.backend.deletion_settings()) {
            Err(error) if error.is_of_object() => {
                Ok(DeletionSettings { unreadable: vec![error.to_string()], ..DeletionSettings::default() })
            }
            read => read,
        }
    }

    /// The objects under a delete marker or an overwrite whose names start with `prefix`, and come after `after`. All
    /// other calls see them as they were written.
    ///
    /// # Errors
    /// The store fails.
    pub fn hidden(&self, prefix: &str, after: &str) -> Result<Vec<String>> {
        self.retry("list", prefix, || self.backend.hidden(prefix, after))
    }

    /// Deletes the markers and the overwrites that hide an object.
    ///
    /// # Errors
    /// The store fails, or an overwrite is locked.
    pub fn undelete(&self, name: &str) -> Result<()> {
        self.retry("undelete", name, || self.backend.undelete(name))
    }

    /// A warning if the credentials can't find or read hidden objects.
    ///
    /// # Errors
    /// The store fails.
    pub fn permission_warning(&self) -> Result<Option<String>> {
        let missing = self.retry("read", MARKER, || self.backend.missing_permission())?;
        Ok(missing.map(|permission| {
            format!(
                "the credentials for the bucket lack {permission}: if it has versions, a plain DELETE or an overwrite \
                 can hide backups from them, even locked ones. Allow s3:ListBucketVersions and s3:GetObjectVersion"
            )
        }))
    }

    fn retry<T>(
        &self,
        action: &'static str,
        name: &str,
        mut call: impl FnMut() -> Result<T, Failure>,
    ) -> Result<T> {
        if let Some(outage) = self.pass.as_ref().and_then(|pass| pass.outage.get()) {
            return Err(outage.clone());
        }
        let to_error = |Failure { why, transient, archived, locked }| match archived {
            true => ArchiveError::Archived(name.to_owned()),
            false => ArchiveError::Store { action, name: name.to_owned(), why, transient, locked },
        };
        self.retries.run(|| call().map_err(to_error)).inspect_err(|error| {
            if let Some(pass) = self.pass.as_ref().filter(|_| error.is_outage()) {
                pass.outage.get_or_init(|| error.clone());
            }
        })
    }
}

fn check_listed(count: usize) -> Result<(), Failure> {
    if count > MAX_LISTED {
        return Err(Failure::lasting(format!("it has more than {MAX_LISTED} entries")));
    }
    Ok(())
}
