//! Updates the members' configuration files, as an operator must.
//!
//! A sealed member can't read who its peers are: it contacts those in its file, also to verify whether another key than
//! the configured one is the replica set's. So files must follow the membership and the customer key.

use anyhow::Context;

use super::ClusterUnderTest;

impl ClusterUnderTest {
    /// Writes the current members into the configuration files of all; each start reads its file.
    ///
    /// # Errors
    /// If a file can't be written.
    pub fn roll_out_members(&mut self) -> anyhow::Result<()> {
        let members = self.cluster.members().iter();
        let list: Vec<String> = members
            .map(|member| format!("{{ id = {}, address = \"{}\" }}", member.id(), member.address()))
            .collect();
        if self.rolled_out == list {
            return Ok(());
        }
        for member in self.cluster.members_mut() {
            let list = format!("[{}]", list.join(", "));
            member.configure(|settings| {
                settings.raw("cluster.members", list);
            })?;
        }
        self.rolled_out = list;
        Ok(())
    }

    /// Writes the key that wraps a member's master key into its configuration file, for all members. Call it while they
    /// serve.
    ///
    /// # Errors
    /// If one doesn't answer, or a file can't be written.
    pub async fn roll_out_key(&mut self) -> anyhow::Result<()> {
        for id in self.cluster.ids() {
            let key = self.cluster.member(id).key().await.map_err(anyhow::Error::msg);
            let cmk = key.context("asking for the customer's key")?.cmk_arn;
            if !cmk.is_empty() {
                let member = self.cluster.member_mut(id);
                member.configure(|settings| {
                    settings.text("encryption.cmk_arn", &cmk);
                })?;
            }
        }
        Ok(())
    }
}
