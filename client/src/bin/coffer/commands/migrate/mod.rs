//! `coffer migrate`.

mod progress;

use coffer_migrate::{
    CheckOptions, Endpoint, Error, FinishOptions, Item, Migration, Promotion, RunOptions, Selection, Server,
    Split, Target, Verdict, Verification,
};
use serde_json::json;

use self::progress::with_progress;
use crate::args::{Global, Migrate, RunMigration, Sides, TargetSide};
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::login::password;
use crate::output::Output;
use crate::table::{bytes, counted, documents, grouped, table};

/// Runs it.
pub async fn run(global: &Global, step: Migrate) -> Result<(), Failure> {
    let output = &mut Output::new(global.output);
    match step {
        Migrate::Check { sides, drop, skip_documents } => {
            let options = CheckOptions { replaces: drop, reads_documents: !skip_documents };
            check(global, output, &sides, &options).await
        }
        Migrate::Run(RunMigration { sides, drop, yes, recopy, restart, parallel }) => {
            confirm(
                "replace the collections, users and roles of the target that the source has too",
                yes || !drop,
            )?;
            let migration = connect(global, &sides).await?;
            let options = RunOptions { replaces: drop, recopy, restarts: restart, parallel: parallel.into() };
            let Err(error) = with_progress(|| migration.status(), migration.run(&options)).await;
            match error {
                Error::TakenOver => Ok(output.print(error, &json!({ "taken_over": true }))?),
                error => Err(error.into()),
            }
        }
        Migrate::Verify(sides) => {
            let migration = connect(global, &sides).await?;
            print_verification(output, &with_progress(|| migration.status(), migration.verify()).await?, "")
        }
        Migrate::Finish { sides, full, earlier } => {
            let options = FinishOptions { compares_all: full, earlier_run_ended: earlier.earlier_run_ended };
            let migration = connect(global, &sides).await?;
            let result = with_progress(|| migration.status(), migration.finish(&options)).await?;
            print_verification(
                output,
                &result,
                "the migration is finished: applications can switch to the target",
            )
        }
        Migrate::Promote { target, yes, earlier } => {
            confirm("end the migration without the source, whose last changes the target may lack", yes)?;
            let server =
                Server::connect("the target", target_endpoint(global, &target)?, global.timeout).await?;
            let target = Target::new(server).await?;
            let result = with_progress(|| target.status(), target.promote(earlier.earlier_run_ended)).await?;
            print_promotion(output, &result)
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = error.to_string().lines().map(printable).collect::<Vec<_>>().join("\n");
        match error {
            Error::Usage(_) => Self::Usage(message),
            Error::Unavailable(_) => Self::Unreachable(message),
            _ => Self::Refused(message),
        }
    }
}

async fn connect(global: &Global, sides: &Sides) -> Result<Migration, Failure> {
    let (source, target) = endpoints(global, sides)?;
    let (source, target) = tokio::try_join!(
        Server::connect("the source", source, global.timeout),
        Server::connect("the target", target, global.timeout)
    )?;
    Ok(Migration::new(source, target, selection(sides)).await?)
}

fn parse(name: &str, uri: &str) -> Result<Endpoint, Failure> {
    Endpoint::parse(uri).map_err(|problem| Failure::Usage(format!("{name}: {problem}")))
}

fn endpoints(global: &Global, sides: &Sides) -> Result<(Endpoint, Endpoint), Failure> {
    let mut source = parse("the source", &sides.source)?;
    source.ask_password(|user| {
        password(&format!("{user} in the source"), sides.source_password_file.as_deref(), "source-")
    })?;
    Ok((source, target_endpoint(global, &sides.target)?))
}

fn target_endpoint(global: &Global, side: &TargetSide) -> Result<Endpoint, Failure> {
    if let Some(uri) = &side.to {
        let mut target = parse("--to", uri)?;
        target.ask_password(|user| {
            password(&format!("{user} in the target"), side.target_password_file.as_deref(), "target-")
        })?;
        return Ok(target);
    }
    let login = &global.login;
    let is_direct = global.only_endpoints && global.endpoints.len() == 1;
    let hosts: Vec<_> =
        global.endpoints.iter().filter_map(|endpoint| endpoint.trim().rsplit("//").next()).collect();
    let mut target =
        parse("--endpoint", &format!("mongodb://{}/?directConnection={is_direct}", hosts.join(",")))?;
    if let Some(user) = login.user.as_ref().filter(|user| !user.is_empty()) {
        target.set_user(&login.auth_db, user);
        target.ask_password(|user| password(user, login.password_file.as_deref(), ""))?;
    }
    if login.tls || login.ca_file.is_some() || login.certificate_file.is_some() {
        target.set_tls(login.ca_file.clone(), login.certificate_file.clone());
    }
    Ok(target)
}

fn selection(sides: &Sides) -> Selection {
    let tenants = sides.tenant.iter().cloned().collect();
    let split =
        sides.split_by.clone().zip(sides.into.clone()).map(|(field, into)| Split { field, into, tenants });
    Selection {
        include: sides.include.clone(),
        exclude: sides.exclude.clone(),
        // Their roles name the shared database.
        skips_users: sides.skip_users || split.is_some(),
        skips_search_indexes: sides.skip_search_indexes,
        split,
    }
}

/// People ask before they have a replica set of Coffer.
async fn check(
    global: &Global,
    output: &mut Output,
    sides: &Sides,
    options: &CheckOptions,
) -> Result<(), Failure> {
    let (source, target) = endpoints(global, sides)?;
    let source = Server::connect("the source", source, global.timeout).await?;
    let target =
        match Server::connect("the target", target, global.timeout.or(Some(super::GIVE_UP_AFTER))).await {
            Err(error @ Error::Unavailable(_)) if sides.target.to.is_none() => {
                eprintln!("{error}; checking for an empty replica set of Coffer");
                None
            }
            target => Some(target?),
        };
    print_items(output, &coffer_migrate::check(&source, target.as_ref(), &selection(sides), options).await?)
}

fn print_items(output: &mut Output, items: &[Item]) -> Result<(), Failure> {
    let mut rows = table(&["KIND", "NAME", "DOCUMENTS", "SIZE", "RESULT"], &[2, 3]);
    for item in items {
        let result = match item.verdict {
            Verdict::Moves => "moves",
            Verdict::Changes => "moves, see below",
            Verdict::Stays => "stays",
            Verdict::Dropped => "is dropped",
            Verdict::Blocks => "can't move",
        };
        let sizes = [item.documents.map(grouped), item.bytes.map(bytes)].map(Option::unwrap_or_default);
        rows.add_row([item.kind, &item.name, &sizes[0], &sizes[1], result].map(printable));
    }
    let noted = items.iter().filter(|item| !item.note.is_empty());
    let notes: String = noted.map(|item| printable(&item.to_string()) + "\n").collect();
    let count = items.iter().filter_map(|item| item.documents).sum();
    let size = items.iter().filter_map(|item| item.bytes).sum();
    output.print(
        format!("{rows}\n{notes}{}, {}", documents(count), bytes(size)),
        &json!({ "objects": items, "documents": count, "bytes": size }),
    )?;
    match items.iter().filter(|item| item.verdict == Verdict::Blocks).count() {
        0 => Ok(()),
        blocked => Err(Failure::Refused(format!("{} can't move", counted(blocked as u64, "object")))),
    }
}

fn print_verification(output: &mut Output, result: &Verification, conclusion: &str) -> Result<(), Failure> {
    let findings = result.without_tenant.iter().chain(&result.named);
    let mut lines: Vec<_> = findings.map(|one| format!("{}: {}", one.name, one.what)).collect();
    lines.extend(
        result.behind.iter().map(|one| format!("{}: {}; `finish` brings it up to date", one.name, one.what)),
    );
    let found = if result.differences == 0 {
        "no differences".to_owned()
    } else {
        counted(result.differences, "difference")
    };
    let pending = if result.pending == 0 {
        String::new()
    } else {
        format!(", and {} not yet in the target", counted(result.pending, "recent change"))
    };
    lines.push(format!(
        "compared {} in {}: {found}{pending}",
        documents(result.documents),
        counted(result.collections as u64, "collection")
    ));
    lines.extend((result.differences == 0).then(|| conclusion.to_owned()));
    output.print(lines.iter().map(|line| printable(line) + "\n").collect::<String>(), &json!(result))?;
    let advice = "the two sides differ; during a migration, `coffer migrate run --recopy DB.COLLECTION` copies a collection anew";
    (result.differences == 0).then_some(()).ok_or_else(|| Failure::Refused(advice.to_owned()))
}

fn print_promotion(output: &mut Output, result: &Promotion) -> Result<(), Failure> {
    let mut lines: Vec<_> =
        result.incomplete.iter().map(|one| format!("{}: {}", one.name, one.what)).collect();
    if !result.is_copied {
        lines.push(
            "the copy was not complete: collections, indexes and users can be missing or outdated".to_owned(),
        );
    }
    let is_complete = lines.is_empty();
    lines.push("the migration has ended without its source: the target may lack the last changes".to_owned());
    output.print(lines.iter().map(|line| printable(line) + "\n").collect::<String>(), &json!(result))?;
    let advice = "the target is incomplete: see to what is named before applications switch";
    is_complete.then_some(()).ok_or_else(|| Failure::Refused(advice.to_owned()))
}

/// Names and `_id`s must not control the terminal.
fn printable(text: &str) -> String {
    text.chars()
        .map(|one| if one.is_control() { one.escape_default().to_string() } else { one.to_string() })
        .collect()
}
