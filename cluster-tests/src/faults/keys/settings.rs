//! The current customer key settings of the replica set, which faults change.

use std::time::Duration;

use anyhow::Context;
use coffer_client::ClientOptions;
use coffer_keyring::kms::{KeyName, Region};

use super::super::ClusterUnderTest;

/// The timeout for one member.
const CALL: Duration = Duration::from_secs(2);

/// The settings of the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) cmk: KeyName,
    /// Home first.
    pub(super) regions: Vec<Region>,
}

/// Asks the members, one after the other; `None` if none answers.
///
/// # Errors
/// If an answer is invalid.
pub(super) async fn settings(field: &ClusterUnderTest) -> anyhow::Result<Option<Settings>> {
    let mut newest = None;
    for member in field.cluster.members() {
        let client = member.client_with(ClientOptions { deadline: CALL, ..ClientOptions::default() })?;
        let Ok(answer) = client.key_admin().kms_show(member.address()).await else { continue };
        let Some(said) = answer.settings else { continue };
        if newest.as_ref().is_some_and(|(version, _)| *version >= said.version) {
            continue;
        }
        let cmk = KeyName::parse(&said.cmk_arn).context("the key in the settings")?;
        let mut regions = Vec::new();
        for region in &said.regions {
            regions.push(Region::parse(region).context("a Region in the settings")?);
        }
        if regions.is_empty() {
            regions.push(cmk.region().clone());
        }
        newest = Some((said.version, Settings { cmk, regions }));
    }
    Ok(newest.map(|(_, settings)| settings))
}
