//! `cofferd backup`: lists, reads, verifies and expires the backups in a store. Of KMS it needs only Decrypt and
//! DescribeKey.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::time::Duration;

use bson::Bson;
use bytesize::ByteSize;
use coffer_archive::expiry::{self, Rules};
use coffer_archive::store::{MARKER, Store};
use coffer_archive::{ArchiveError, Catalog, Cmks, hidden_text, time_text};
use coffer_backup::{BackupError, Extract, Extracted};
use coffer_keyring::ClusterId;
use coffer_keys::cmk::{EncryptionSection, Provider};

use super::source::{Source, cmks, warn};
use super::waiting::read_source;
use super::{RestoreError, keys};
use crate::args::{BackupCommand, StoreArgs, TargetArgs};
use crate::config::Config;

pub(super) fn run(command: &BackupCommand) -> Result<(), RestoreError> {
    let (BackupCommand::Ls { store }
    | BackupCommand::Cat { store, .. }
    | BackupCommand::Verify { store }
    | BackupCommand::Keys { store }
    | BackupCommand::Undelete { store }
    | BackupCommand::Expire { store, .. }) = command;
    let encryption = encryption(store)?;
    let Source { store: opened, cluster, mut catalog, .. } = match command {
        BackupCommand::Ls { .. } | BackupCommand::Keys { .. } => {
            Source::read(&store.url, &store.source, &encryption)?
        }
        _ => read_source(&store.url, &store.source, &encryption)?,
    };
    let cmks = || cmks(&store.source.access, &encryption);
    let mut out = BufWriter::new(io::stdout().lock());
    let done = match command {
        BackupCommand::Ls { .. } => writeln!(out, "replica set {cluster}")
            .map_err(Into::into)
            .and_then(|()| list(&mut catalog, &mut out)),
        BackupCommand::Cat { namespace, target, .. } => cat(&catalog, &cmks()?, namespace, target, &mut out),
        BackupCommand::Verify { .. } => verify(&catalog, &cmks()?, &mut out),
        BackupCommand::Keys { .. } => keys::print(&store.url, &catalog, &encryption, &mut out)
            .and_then(|()| report(&catalog.problems, &mut out)),
        BackupCommand::Undelete { .. } => undelete(&opened, &cluster, &mut out),
        BackupCommand::Expire { window, locked, .. } => expire(&catalog, *window, *locked, &mut out),
    };
    out.flush()?;
    done
}

/// How KMS is reached: as in a member's configuration, or else by AWS's defaults.
fn encryption(args: &StoreArgs) -> Result<EncryptionSection, RestoreError> {
    let configured = args.config.as_deref().map(|file| Config::load(Some(file), [], &[])).transpose()?;
    let mut encryption = configured.map(|config| config.encryption).unwrap_or_default();
    if let Some(dir) = &args.kms_dir {
        (encryption.provider, encryption.local_dir) = (Provider::Local, dir.clone());
    }
    Ok(encryption)
}

fn list(catalog: &mut Catalog, out: &mut impl Write) -> Result<(), RestoreError> {
    let archived = catalog.find_archived_backups(None);
    for backup in catalog.infos() {
        let kind = if backup.full { "full     " } else { "increment" };
        let tested = if backup.tested { ", tested" } else { "" };
        let time = time_text(backup.time_ms);
        let until = time_text(backup.kept_until_ms);
        let key = if backup.cmk_arn.is_empty() { "NOT ENCRYPTED" } else { &backup.cmk_arn };
        let id = backup.id;
        let index = backup.log_index;
        let size = ByteSize(backup.data_bytes);
        writeln!(
            out,
            "backup {id}  {time}  {kind}  log index {index}, {size}, kept until {until}{tested}  {key}"
        )?;
    }
    let roles: BTreeSet<_> =
        catalog.chains.iter().filter_map(|chain| Some(chain.head.role()?.to_string())).collect();
    roles.iter().try_for_each(|role| writeln!(out, "the members used the IAM role {role}"))?;
    for range in catalog.ranges() {
        let from = time_text(range.from_ms + 999);
        let to = time_text(range.to_ms);
        writeln!(out, "restorable: {from} to {to} (log index {} to {})", range.from_index, range.to_index)?;
    }
    out.flush()?;
    let hidden =
        catalog.chains.iter().map(|chain| chain.place.hidden_from(0)).collect::<Result<Vec<_>, _>>()?;
    hidden_text(&hidden.concat()).into_iter().for_each(warn);
    archived.iter().for_each(warn);
    report(&catalog.problems, out)
}

fn cat(
    catalog: &Catalog,
    cmks: &Cmks,
    namespace: &str,
    target: &TargetArgs,
    out: &mut impl Write,
) -> Result<(), RestoreError> {
    let usage = || RestoreError::Usage("name a collection as DB.COLLECTION".to_owned());
    let (database, collection) =
        namespace.split_once('.').filter(|(_, name)| !name.is_empty()).ok_or_else(usage)?;
    let extract = Extract { catalog, cmks, parent: &std::env::temp_dir(), database, collection, host: None };
    let Extracted { scratch, database, note, .. } = extract.at(target.target())?;
    note.into_iter().for_each(warn);
    scratch.restoration.documents(database, collection, |bytes| {
        let document = coffer_document::decode_stored(&bytes).map_err(coffer_storage::StorageError::from)?;
        Ok(writeln!(out, "{}", Bson::Document(document).into_canonical_extjson())?)
    })
}

fn verify(catalog: &Catalog, cmks: &Cmks, out: &mut impl Write) -> Result<(), RestoreError> {
    let mut problems = [&catalog.problems[..], &catalog.archived].concat();
    let mut unopened = None;
    for listed in &catalog.chains {
        let id = listed.head.id;
        let backups = listed.backups.len();
        let segments = listed.segments.len();
        let why = "was deleted or overwritten: restores use its first version (CK0087)";
        let mut found: Vec<_> =
            listed.place.hidden()?.into_iter().map(|name| ArchiveError::Damaged { name, why }).collect();
        match listed.open(cmks) {
            Ok(chain) => {
                found.extend(listed.verify(&chain)?);
                writeln!(
                    out,
                    "chain {id}: {backups} backups, {segments} segments, {} problems",
                    found.len()
                )?;
            }
            // The other chains may be under other keys.
            Err(error) => writeln!(out, "chain {id} can't be opened: {}", unopened.insert(error))?,
        }
        out.flush()?;
        problems.extend(found);
    }
    let reported = report(&problems, out);
    unopened.map_or(reported, |error| Err(error.into()))
}

fn undelete(store: &Store, cluster: &ClusterId, out: &mut impl Write) -> Result<(), RestoreError> {
    if let Some(lack) = store.permission_warning()? {
        return Err(RestoreError::Usage(lack));
    }
    let hidden = [store.hidden(MARKER, "")?, store.hidden(&format!("{cluster}/"), "")?].concat();
    // An overwrite can be locked, which must not keep the others hidden.
    let failed: Vec<_> = hidden.iter().filter_map(|name| store.undelete(name).err()).collect();
    writeln!(out, "brought back {} objects", hidden.len() - failed.len())?;
    report(&failed, out)
}

fn expire(
    catalog: &Catalog,
    window: Duration,
    locked: bool,
    out: &mut impl Write,
) -> Result<(), RestoreError> {
    let window_ms = i64::try_from(window.as_millis()).unwrap_or(i64::MAX);
    let rules =
        Rules { now_ms: coffer_storage::Clock::system().now_ms(), window_ms, locked, ..Rules::default() };
    let deleted = expiry::plan(catalog, &rules)
        .iter()
        .map(|expired| expired.delete(rules.now_ms, &mut || Ok(())))
        .sum::<Result<u64, _>>()?;
    writeln!(out, "deleted {deleted} objects")?;
    catalog.archived.iter().for_each(warn);
    report(&catalog.problems, out)
}

fn report(problems: &[ArchiveError], out: &mut impl Write) -> Result<(), RestoreError> {
    problems.iter().try_for_each(|problem| writeln!(out, "problem: {problem}"))?;
    match problems.len() {
        0 => Ok(()),
        count => {
            Err(BackupError::Differs(format!("the store is damaged: {count} objects have problems")).into())
        }
    }
}
