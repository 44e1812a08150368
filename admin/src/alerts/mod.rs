//! A project's alerts: those of its members, merged, and those that only an observer can raise.
//!
//! They are kept on the local disk, because they matter most when no member serves.

mod book;
mod condition;
mod inventory;
mod payload;

use std::collections::HashMap;
use std::sync::Arc;

pub use book::{Acknowledgement, Alert, Book, Notice, Recipient};
pub use condition::{Condition, Observation};
pub use inventory::{Inventory, InventoryView};
pub use payload::AlertView;

use parking_lot::Mutex;

use crate::model::Id;
use crate::records::StateDir;
use crate::sync::lock;

const FILE: &str = "alerts";

/// The [`Book`] of each project.
pub struct Books {
    local: Arc<StateDir>,
    books: Mutex<HashMap<Id, Book>>,
    saving: tokio::sync::Mutex<()>,
}

impl Books {
    pub fn load(local: Arc<StateDir>) -> Result<Self, String> {
        Ok(Self {
            books: Mutex::new(local.load(FILE)?.into_iter().collect()),
            local,
            saving: tokio::sync::Mutex::default(),
        })
    }

    pub fn with<T>(&self, project: Id, work: impl FnOnce(&mut Book) -> T) -> T {
        work(lock(&self.books).entry(project).or_default())
    }

    /// Writes a book if it has changed. On return, all earlier changes are on the disk, unless that has failed.
    pub async fn save(&self, project: Id) {
        let _turn = self.saving.lock().await;
        let write = self.with(project, |book| {
            std::mem::take(&mut book.is_changed).then(|| self.local.save(FILE, project, book))
        });
        if let Some(write) = write
            && !write.await
        {
            self.with(project, |book| book.is_changed = true);
        }
    }

    /// Deletes the books of other projects.
    pub fn retain(&self, exists: impl Fn(&Id) -> bool) {
        let gone: Vec<_> = lock(&self.books).extract_if(|id, _| !exists(id)).collect();
        gone.into_iter().for_each(|(id, _)| self.local.remove(FILE, id));
    }
}
