//! `coffer tenant restore` and `coffer tenant export`.

use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use coffer_client::tenants::{Export, RestoreTenantRequest, TenantRestore, Tenants};
use coffer_keyring::moment::Moment;
use coffer_proto::message;
use coffer_proto::v1::RestoreTarget;
use coffer_proto::v1::restore_target::Target;
use serde_json::json;

use super::{find, show};
use crate::args::RestoreTenant;
use crate::commands::Context;
use crate::confirm::confirm;
use crate::destination::Destination;
use crate::failure::Failure;
use crate::import::progress::Progress;
use crate::table::documents;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn restore(cx: &mut Context, args: RestoreTenant) -> Result<(), Failure> {
    let RestoreTenant { name, at, backup, beside, without_expiry, no_wait, yes } = args;
    let target = match (backup, at) {
        (Some(id), _) => Some(Target::BackupId(id)),
        (None, Some(Moment::Time(time_ms))) => Some(Target::TimeMs(time_ms)),
        (None, Some(Moment::Index(index))) => Some(Target::LogIndex(index)),
        (None, Some(Moment::Latest) | None) => None,
    };
    match beside.as_deref() {
        // The leader would take it for a restore in place.
        Some("") => return Err(Failure::Usage("the suffix after --beside= is empty".to_owned())),
        None if target.is_some() => {
            confirm(&format!("replace all data of the tenant {name} by an earlier state"), yes)?
        }
        _ => {}
    }
    let tenants = cx.client.tenants();
    let suffix = beside.unwrap_or_default();
    let order = message!(RestoreTenantRequest {
        name: name.clone(),
        target: Some(RestoreTarget { target }),
        suffix,
        without_expiry
    });
    let ordered = tenants.restore(order).await?;
    if no_wait {
        return Ok(cx.output.print(
            format!("ordered restore {}; see `coffer tenant show {name}`", ordered.id),
            &show::restore_json(&ordered),
        )?);
    }
    let progress = Progress::new(None);
    let finished = wait(&tenants, &name, ordered.id, &progress).await;
    progress.finish();
    match finished? {
        restore if restore.failure.is_empty() => {
            Ok(cx.output.print(show::restore_text(&restore), &show::restore_json(&restore))?)
        }
        restore => Err(Failure::Refused(format!(
            "the restore has failed, and the tenant's data is unchanged: {}",
            restore.failure
        ))),
    }
}

async fn wait(tenants: &Tenants, name: &str, id: u64, progress: &Progress) -> Result<TenantRestore, Failure> {
    loop {
        let restore = find(tenants, name).await?.restore.filter(|restore| restore.id == id);
        let restore = restore.ok_or_else(|| {
            Failure::Refused(format!("restore {id} has ended, and a later one has taken its place"))
        })?;
        if restore.finished_ms != 0 {
            return Ok(restore);
        }
        progress.documents(restore.documents);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn export(cx: &mut Context, name: &str, path: &Path) -> Result<(), Failure> {
    let cannot = |error: io::Error| match error.kind() {
        io::ErrorKind::BrokenPipe => error.into(),
        _ => Failure::Usage(format!("cannot write {}: {error}", path.display())),
    };
    let export = cx.client.tenants().export(name).await?;
    let mut out = Destination::open(path).map_err(cannot)?;
    let progress = Progress::new(None);
    // An incomplete export does not replace an existing file.
    let written = write_all(export, &mut out, &progress).await;
    progress.finish();
    let (count, log_index) = written?;
    let is_output = out.is_output();
    out.finish().map_err(cannot)?;
    if is_output {
        return Ok(());
    }
    let text = format!("wrote {} to {}, as of log index {log_index}", documents(count), path.display());
    Ok(cx.output.print(text, &json!({ "documents": count, "file": path, "log_index": log_index }))?)
}

/// Returns the number of documents, and the log index of their state.
async fn write_all(
    mut export: Export,
    out: &mut impl Write,
    progress: &Progress,
) -> Result<(u64, u64), Failure> {
    let mut last = (0, 0);
    while let Some(piece) = export.next().await? {
        out.write_all(&piece.bytes)?;
        progress.documents(piece.documents);
        last = (piece.documents, piece.log_index);
    }
    Ok(last)
}
