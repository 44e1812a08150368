//! `coffer db`.

use serde_json::json;

use super::Context;
use crate::args::Db;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::table::{bytes, grouped, table};

/// Runs it.
pub async fn run(cx: &mut Context, args: Db) -> Result<(), Failure> {
    match args {
        Db::List => {
            let databases = cx.client.list_databases().await?;
            let mut rows = table(&["DATABASE", "COLLECTIONS", "DOCUMENTS", "ON DISK", "ID"], &[1, 2, 3, 4]);
            for database in &databases {
                rows.add_row([
                    format!("{}{}", database.name, if database.locked { " (locked)" } else { "" }),
                    grouped(database.collections),
                    grouped(database.documents),
                    bytes(database.size_on_disk),
                    database.id.to_string(),
                ]);
            }
            let json: Vec<_> = databases
                .iter()
                .map(|database| {
                    json!({
                        "name": database.name, "id": database.id, "collections": database.collections,
                        "documents": database.documents, "size_on_disk": database.size_on_disk, "locked": database.locked,
                    })
                })
                .collect();
            let text = if databases.is_empty() { "no databases".to_owned() } else { rows.to_string() };
            cx.output.print(text, &json!({ "databases": json }))?;
        }
        Db::Drop { database, yes } => {
            confirm(&format!("drop database {database} with all its documents and keys"), yes)?;
            let outcome = cx.client.database(&database).drop().await?;
            if !outcome.dropped {
                return Err(Failure::Refused(format!("database {database} does not exist")));
            }
            let mut text = format!("dropped database {database}");
            let mut json = json!({ "dropped": database, "applied_index": outcome.applied_index });
            // Not every user may see the backups.
            let backups = cx.client.backups().show().await.unwrap_or_default();
            if backups.kept_until_ms != 0 {
                let until = super::backups::time(backups.kept_until_ms);
                text += &format!(
                    "; backups can hold it until {until}, unless `coffer backup shred` destroys its keys"
                );
                json["in_backups_until"] = until.into();
            }
            cx.output.print(text, &json)?;
        }
    }
    Ok(())
}
