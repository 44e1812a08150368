//! `coffer import`.
//!
//! Invariant: each document of the file is counted once: inserted, existing, modified, deleted, skipped or rejected.
//! "Existing" means that the collection contains an identical document under its `_id`; a different one is a conflict.

use std::path::Path;

use coffer_client::{Collection, ErrorKind};
use coffer_proto::ErrorCode;
use serde_json::json;

use super::Context;
use super::documents::collection;
use crate::args::{FileType, Import, ImportMode};
use crate::failure::Failure;
use crate::import::batch::{Batch, derived_bytes};
use crate::import::earlier::{FileChoice, HEAD};
use crate::import::pointer::steps;
use crate::import::progress::Progress;
use crate::import::reader::{Entry, Form, Reader};
use crate::import::table;
use crate::import::tally::Tally;
use crate::input::read_argument;
use crate::table::{documents, grouped};

/// Runs it.
pub async fn run(cx: &mut Context, args: Import) -> Result<(), Failure> {
    let collection = collection(cx, &args.namespace);
    let form = form(&args)?;
    let mut tally = Tally::new(args.refused.as_deref(), &args.file)?;
    let mut reader = Reader::open(&args.file, form, args.encoding, args.batch as usize)?;
    let progress = Progress::new(reader.size);
    let ended = import(&collection, &args, &mut reader, &progress, &mut tally).await;
    progress.finish();
    let written = tally.finish(ended.is_ok());
    let others = [(tally.modified, "modified"), (tally.deleted, "deleted"), (tally.skipped, "skipped")];
    let others = others
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!(", {} {what}", grouped(*count)));
    let text = format!(
        "{}: {} inserted, {} already there, {} refused{} ({}/s)",
        documents(tally.done()),
        grouped(tally.inserted),
        grouped(tally.already_there),
        grouped(tally.refused),
        others.collect::<String>(),
        grouped(progress.rate(tally.done()))
    );
    if tally.is_on_output {
        eprintln!("coffer: {text}");
    } else {
        cx.output.print(
            text,
            &json!({
                "documents": tally.done(), "inserted": tally.inserted, "already_there": tally.already_there,
                "refused": tally.refused, "complete": ended.is_ok(),
                "modified": tally.modified, "deleted": tally.deleted, "skipped": tally.skipped,
            }),
        )?;
    }
    tally.notes.iter().for_each(|note| eprintln!("coffer: {note}"));
    if tally.fixed > 0 {
        eprintln!(
            "coffer: replaced half surrogate pairs, which are not characters, by U+FFFD in {}",
            documents(tally.fixed)
        );
    }
    written?;
    match ended {
        Err(Failure::Driver(error)) => {
            // A refusal repeats until its cause is fixed.
            let first = match error.kind() {
                ErrorKind::Refused | ErrorKind::Usage => "fix the cause, then ",
                _ => "",
            };
            let without = if args.as_new { " without --as-new" } else { "" };
            eprintln!(
                "coffer: the import stopped after {}; {first}repeat the same command{without} to continue: nothing \
                 is inserted twice",
                documents(tally.done())
            );
            Err(error.into())
        }
        Err(Failure::Refused(why)) if tally.refused > 0 => {
            Err(Failure::Refused(format!("{why}\n{}", tally.refusals())))
        }
        Err(failure) => Err(failure),
        Ok(()) if tally.refused == 0 => Ok(()),
        Ok(()) => Err(Failure::Refused(tally.refusals())),
    }
}

/// The format that the arguments describe.
fn form(args: &Import) -> Result<Form, Failure> {
    let wrong = |why: &str| Err(Failure::Usage(why.to_owned()));
    let of_tables = args.headerline
        || args.fields.is_some()
        || args.columns_have_types
        || args.ignore_blanks
        || args.array_columns
        || args.parse_grace.is_some()
        || args.delimiter.is_some();
    if args.mode() == ImportMode::Insert && !args.upsert_fields.is_empty() {
        return wrong("--upsert-fields needs --mode upsert, merge or delete");
    }
    if args
        .upsert_fields
        .iter()
        .any(|field| field.split('.').any(|part| part.is_empty() || part.starts_with('$')))
    {
        return wrong("--upsert-fields takes names of fields, separated by commas");
    }
    if args.file_type == FileType::Json {
        if of_tables {
            return wrong("column options apply to tables: add --type csv or --type tsv");
        }
        return Ok(Form::Json(args.pointer.as_deref().map(steps).transpose().map_err(Failure::Usage)?));
    }
    if args.pointer.is_some() || args.json_array {
        return wrong("--pointer and --jsonArray apply to JSON files only");
    }
    let names = match (&args.fields, args.headerline) {
        (None, false) => {
            return wrong(
                "missing column names: add --headerline if the first line has them, or --fields NAMES",
            );
        }
        (None, true) => None,
        (Some(fields), _) => Some(names(&read_argument("the column names", fields)?)),
    };
    let tab = (args.file_type == FileType::Tsv).then_some(b'\t');
    Ok(Form::Table(table::TableForm {
        delimiter: args.delimiter.or(tab),
        names,
        typed: args.columns_have_types,
        ignore_blanks: args.ignore_blanks,
        has_arrays: args.array_columns,
        grace: args.parse_grace,
    }))
}

/// Splits names at newlines and commas, except commas inside the parentheses of a type.
fn names(text: &str) -> Vec<String> {
    let mut depth = 0;
    let divides = |letter: char| {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        letter == '\n' || letter == ',' && depth == 0
    };
    text.trim().split(divides).map(|name| name.trim().to_owned()).collect()
}

/// The error for a file that cannot be read from the document at `position` on.
fn broken_file(file: &Path, position: u64, error: &str, tally: &Tally) -> Failure {
    let what = format!("cannot read document {} of {}: {error}", position + 1, file.display());
    if position == 0 {
        return Failure::Usage(format!("{what}; nothing was imported"));
    }
    // Documents before the error are imported, so this is more than a usage error.
    Failure::Refused(format!(
        "{what}\nbefore it: {} inserted, {} already there, {} refused; fix the rest of the file and repeat \
         the same command: nothing is inserted twice",
        grouped(tally.inserted),
        grouped(tally.already_there),
        grouped(tally.refused)
    ))
}

async fn import(
    collection: &Collection,
    args: &Import,
    reader: &mut Reader,
    progress: &Progress,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let (mut entries, mut mistake) = reader.head(2 * HEAD as usize).await;
    if args.drop {
        // A pipe can be read only once.
        if mistake.is_none() && reader.size.is_some() {
            mistake = Reader::open(&args.file, form(args)?, args.encoding, usize::MAX)?.mistake().await;
        }
        let is_readable = entries.iter().any(|entry| entry.document().is_some());
        match (&mistake, entries.iter().find(|entry| matches!(entry, Entry::Refused { .. }))) {
            (Some(why), _) => return Err(not_dropped(&args.file, why)),
            (None, Some(Entry::Refused { why, .. })) if !is_readable => {
                return Err(not_dropped(&args.file, why));
            }
            _ => match collection.drop().await {
                Err(error) if error.code() != Some(ErrorCode::NamespaceNotFound.number()) => {
                    return Err(error.into());
                }
                _ => {}
            },
        }
    }
    let counted = (0..2 * HEAD).zip(entries.iter().filter(|entry| !matches!(entry, Entry::Note(_))));
    let head: Vec<_> = counted
        .filter_map(|(position, entry)| Some((position, derived_bytes(args, entry.document()?)?)))
        .collect();
    let mut batch = Batch::new(args, FileChoice::new(collection, &head, args.as_new).await?);
    loop {
        for entry in std::mem::take(&mut entries) {
            batch.add(entry, tally)?;
            if batch.is_full() {
                batch.write(collection, tally).await?;
                progress.read(reader.bytes_read());
                progress.documents(tally.done());
            }
        }
        match reader.groups.recv().await {
            Some(Ok(more)) => entries = more,
            Some(Err(error)) => mistake = Some(error),
            None => break,
        }
    }
    batch.write(collection, tally).await?;
    mistake.map_or(Ok(()), |error| Err(broken_file(&args.file, batch.position, &error, tally)))
}

fn not_dropped(file: &Path, why: &str) -> Failure {
    Failure::Usage(format!("cannot read {}: {why}; nothing was dropped or imported", file.display()))
}

#[cfg(test)]
mod tests {
    use super::names;

    #[test]
    fn names_are_divided_by_commas_or_lines() {
        assert_eq!(names("a.string(), b.date(Jan 2, 2006),c"), ["a.string()", "b.date(Jan 2, 2006)", "c"]);
        assert_eq!(names("a\r\nb c\n"), ["a", "b c"]);
    }
}
