//! The codes of second factors that were used. They are on the local disk, so that each works once in an outage too.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::StateDir;
use crate::model::{Id, SecondFactor};

const FILE: &str = "codes";

#[derive(Default, Serialize, Deserialize)]
struct Used {
    /// Distinguishes the second factor from an earlier one.
    factor: Option<Id>,
    step: u64,
    recovery_codes: BTreeSet<String>,
}

/// By account.
pub struct UsedCodes {
    local: Arc<StateDir>,
    all: tokio::sync::Mutex<HashMap<Id, Used>>,
}

impl UsedCodes {
    pub fn load(local: Arc<StateDir>) -> Result<Self, String> {
        Ok(Self { all: HashMap::from_iter(local.load(FILE)?).into(), local })
    }

    /// Uses the code of a time step, and all before it. Returns whether it was unused.
    pub async fn spend_step(&self, account: Id, factor: &SecondFactor, step: u64) -> bool {
        self.spend(account, factor, |used| (step > used.step).then(|| used.step = step).is_some()).await
    }

    /// The same for the hash of a recovery code.
    pub async fn spend_recovery_code(&self, account: Id, factor: &SecondFactor, hash: &str) -> bool {
        self.spend(account, factor, |used| used.recovery_codes.insert(hash.to_owned())).await
    }

    async fn spend(&self, account: Id, factor: &SecondFactor, spend: impl FnOnce(&mut Used) -> bool) -> bool {
        let mut all = self.all.lock().await;
        let factor = Some(account.derive(&factor.secret.0));
        let used = all.entry(account).or_default();
        if used.factor != factor {
            *used = Used { factor, ..Used::default() };
        }
        let was_unused = spend(used);
        // A full disk must lock nobody out.
        self.local.save(FILE, account, used).await;
        was_unused
    }
}
