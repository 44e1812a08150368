//! The directory that simulates KMS, with one multi-Region CMK.

use std::path::{Path, PathBuf};

use anyhow::Context;
use coffer_keyring::kms::local::LocalKmsAdmin;
use coffer_keyring::kms::{KeyName, Region};

/// The home Region of a test's CMK.
pub const HOME_REGION: &str = "eu-central-1";

/// Where its replica lives.
pub const OTHER_REGION: &str = "eu-west-1";

/// A local KMS and the CMK of a replica set.
#[derive(Debug)]
pub struct DevKms {
    dir: PathBuf,
    admin: LocalKmsAdmin,
    cmk: KeyName,
}

impl DevKms {
    /// Creates the directory, a multi-Region key in [`HOME_REGION`] and its replica in [`OTHER_REGION`].
    ///
    /// # Errors
    /// If the directory can't be created.
    pub fn create(dir: &Path) -> anyhow::Result<Self> {
        std::fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))?;
        let admin = LocalKmsAdmin::new(dir);
        let cmk = admin.create(&Region::parse(HOME_REGION)?, true).context("creating a CMK")?;
        admin.replicate(&cmk, &Region::parse(OTHER_REGION)?).context("replicating the CMK")?;
        Ok(Self { dir: dir.to_owned(), admin, cmk })
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The ARN of the CMK in its home Region.
    pub fn cmk(&self) -> &KeyName {
        &self.cmk
    }

    /// The administrator's interface.
    pub fn admin(&self) -> &LocalKmsAdmin {
        &self.admin
    }

    /// Disables the CMK in its home Region.
    ///
    /// # Errors
    /// If the directory can't be changed.
    pub fn disable(&self) -> anyhow::Result<()> {
        self.admin.disable(&self.cmk).context("disabling the CMK")
    }

    /// Enables it again.
    ///
    /// # Errors
    /// If the directory can't be changed.
    pub fn enable(&self) -> anyhow::Result<()> {
        self.admin.enable(&self.cmk).context("enabling the CMK")
    }
}
