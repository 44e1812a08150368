//! Rotates keys, and changes the settings of the customer key. Members apply each request in the background.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use coffer_client::keys::{Change, KmsChangeRequest, KmsChangeResponse, SetCmk, SetRegions};
use coffer_keyring::kms::{KeyName, Region};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::calls::{answered, called, operator};
use super::super::{ClusterUnderTest, Fault, Injection};
use super::settings::settings;

/// What is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// The master keys of all members.
    AllMasters,
    /// The master key of one.
    OneMaster,
    /// The key of a random database.
    Database,
    /// The customer key's material is rotated in KMS.
    Material,
    /// The customer key is replaced by another one.
    Cmk,
    /// The home Region changes.
    Region,
}

impl KeyChange {
    /// Each.
    pub const ALL: [Self; 6] =
        [Self::AllMasters, Self::OneMaster, Self::Database, Self::Material, Self::Cmk, Self::Region];
}

/// One change.
#[derive(Clone, Copy, Debug)]
pub struct Rotation(pub KeyChange);

#[async_trait]
impl Fault for Rotation {
    fn name(&self) -> &'static str {
        match self.0 {
            KeyChange::AllMasters => "keys-rotate-masters",
            KeyChange::OneMaster => "keys-rotate-master",
            KeyChange::Database => "keys-rotate-database",
            KeyChange::Material => "kms-rotate-material",
            KeyChange::Cmk => "kms-change-cmk",
            KeyChange::Region => "kms-change-region",
        }
    }

    fn summary(&self) -> &'static str {
        match self.0 {
            KeyChange::AllMasters => "the master keys of all members are rotated",
            KeyChange::OneMaster => "the master key of one member is rotated",
            KeyChange::Database => "the key of a random database is rotated on every member",
            KeyChange::Material => {
                "the key material of the customer key is rotated, so that master keys are wrapped again"
            }
            KeyChange::Cmk => "another customer key is set, and every member creates a master key under it",
            KeyChange::Region => "the home Region is changed",
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let client = operator(field)?;
        let keys = client.key_admin();
        Ok(match self.0 {
            KeyChange::AllMasters => {
                called(keys.rotate_master_key(None).await, |round| format!("all members, round {round}"))
            }
            KeyChange::OneMaster => {
                let ids = field.cluster.ids();
                let id = ids[rng.random_range(0..ids.len())];
                called(keys.rotate_master_key(Some(id)).await, |round| format!("member {id}, round {round}"))
            }
            KeyChange::Database => {
                let names = match answered(client.list_databases().await) {
                    Ok(names) => names,
                    // Nothing was requested yet.
                    Err(Injection::Unknown(why) | Injection::Skipped(why) | Injection::Installed(why)) => {
                        return Ok(Injection::Skipped(why));
                    }
                };
                if names.is_empty() {
                    return Ok(Injection::Skipped("there are no databases".into()));
                }
                let name = &names[rng.random_range(0..names.len())].name;
                called(keys.rotate_database_key(name).await, |round| format!("{name}, round {round}"))
            }
            KeyChange::Material => {
                let Some(now) = settings(field).await? else { return Ok(nobody_says()) };
                match field.cluster.key_server() {
                    Some(_) if !field.may_start() => return Ok(server_fails()),
                    Some(server) => drop(server.ask("rotate", now.cmk.id())),
                    None => field.cluster.kms().admin().rotate(&now.cmk)?,
                }
                Injection::Installed(format!("the key material of {} was rotated", now.cmk.id()))
            }
            KeyChange::Cmk => {
                let Some(now) = settings(field).await? else { return Ok(nobody_says()) };
                let regions = now.regions;
                let cmk = match field.cluster.key_server() {
                    Some(_) if !field.may_start() => return Ok(server_fails()),
                    Some(server) => server.new_key("").parse()?,
                    None => new_key(field, &regions)?,
                };
                let what = format!("key {}", cmk.id());
                let change = SetCmk { cmk_arn: cmk.to_string(), regions: names(&regions) };
                accepted(keys.kms_change(request(Change::SetCmk(change))).await, &what)
            }
            KeyChange::Region => {
                let Some(now) = settings(field).await? else { return Ok(nobody_says()) };
                let mut regions = now.regions;
                if regions.len() < 2 {
                    return Ok(Injection::Skipped("there is no other Region".into()));
                }
                regions.rotate_left(1);
                let what = format!("the home Region is {}", regions[0]);
                let change = SetRegions { regions: names(&regions) };
                accepted(keys.kms_change(request(Change::SetRegions(change))).await, &what)
            }
        })
    }

    async fn lift(&mut self, _field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        Ok(())
    }
}

fn nobody_says() -> Injection {
    Injection::Skipped("no member returned the key settings".into())
}

fn server_fails() -> Injection {
    Injection::Skipped("the key server is failing".into())
}

fn names(regions: &[Region]) -> Vec<String> {
    regions.iter().map(|region| region.as_str().to_owned()).collect()
}

/// A new key with a replica in each of these Regions, home Region first.
fn new_key(field: &ClusterUnderTest, regions: &[Region]) -> anyhow::Result<KeyName> {
    let admin = field.cluster.kms().admin();
    let cmk = admin.create(&regions[0], true)?;
    for region in &regions[1..] {
        admin.replicate(&cmk, region)?;
    }
    Ok(cmk)
}

fn request(change: Change) -> KmsChangeRequest {
    KmsChangeRequest { change: Some(change), ..KmsChangeRequest::default() }
}

/// An answered change may still have been rejected.
fn accepted(answer: coffer_client::Result<KmsChangeResponse>, what: &str) -> Injection {
    match answered(answer) {
        Ok(answer) if answer.accepted => Injection::Installed(what.to_owned()),
        Ok(answer) => {
            let members = answer.members.iter().flat_map(|member| &member.findings);
            let problems = answer.findings.iter().chain(members).map(|finding| finding.problem.as_str());
            let absent: Vec<u64> =
                answer.members.iter().filter(|member| member.absent).map(|member| member.member_id).collect();
            let problems: Vec<&str> = problems.collect();
            Injection::Skipped(format!("{what}: {}; absent: {absent:?}", problems.join("; ")))
        }
        Err(injection) => injection,
    }
}
