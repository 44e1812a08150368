//! The commands, one file each.

mod alerts;
mod audit;
mod backups;
mod bulk;
mod certs;
mod collections;
mod databases;
mod dev_kms;
mod documents;
mod encryption;
mod explain;
mod export;
mod hash;
mod import;
mod indexes;
mod key_work;
mod keys;
mod kms;
mod man_pages;
mod members;
#[cfg(feature = "cli")]
mod migrate;
mod no_service;
mod queries;
mod query_shapes;
mod reach;
mod replace_member;
mod search_indexes;
mod standbys;
mod status;
mod tenants;
mod users;
mod watch;

use std::io::Write;
use std::time::Duration;

use clap::CommandFactory;
use coffer_client::{Client, ClientOptions};

use crate::args::{Args, Audit, Command, Explain, Global, Index, Kms, Tenant};
use crate::failure::Failure;
use crate::login::credentials;
use crate::output::Output;

/// Commands fail early when every member has been unreachable or sealed for this long: an election and a restart take
/// less.
const GIVE_UP_AFTER: Duration = Duration::from_secs(3);

/// Default time limit of a call, retries included.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The same for calls in which every member queries KMS in every Region: 5 s each by default.
const KMS_TIMEOUT: Duration = Duration::from_secs(60);

/// The same for calls that read a whole collection.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);

/// The context of a command.
#[derive(Debug)]
pub struct Context {
    /// The replica set.
    pub client: Client,
    /// The output.
    pub output: Output,
}

impl Context {
    fn new(global: &Global, timeout: Duration) -> Result<Self, Failure> {
        let options = ClientOptions {
            deadline: global.timeout.unwrap_or(timeout),
            give_up_after: Some(GIVE_UP_AFTER),
            learn_members: !global.only_endpoints,
            ..ClientOptions::new(global.endpoints.iter().cloned())
        };
        let client = Client::connect_with(options, credentials(&global.login)?)?;
        Ok(Self { client, output: Output::new(global.output) })
    }
}

/// Runs a command.
///
/// # Errors
/// See [`Failure`].
pub async fn run(args: Args) -> Result<(), Failure> {
    // These need no gRPC client.
    match args.command {
        Command::Completions { shell } => {
            let mut out = Output::new(args.global.output);
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut Args::command(), "coffer", &mut text);
            out.writer().write_all(&text)?;
            return Ok(out.writer().flush()?);
        }
        Command::ManPages { directory } => return man_pages::run(&directory),
        #[cfg(feature = "cli")]
        Command::Migrate(step) => return Box::pin(migrate::run(&args.global, step)).await,
        #[cfg(not(feature = "cli"))]
        Command::Migrate(_) => {
            let why = "this program was built without migrations, as `make demo` and `make test` do: use that of `make build`";
            return Err(Failure::Usage(why.to_owned()));
        }
        Command::Tenant(Tenant::VerifyReceipt { ref file, ref public_key }) => {
            return tenants::receipts::verify(&mut Output::new(args.global.output), file, public_key);
        }
        Command::Certs(certs) => return certs::run(certs, &mut Output::new(args.global.output)),
        Command::DevKms(kms) => return dev_kms::run(kms, &mut Output::new(args.global.output)),
        Command::Kms(Kms::Inventory { ref data_dir }) if !data_dir.is_empty() => {
            return kms::inventory::read(&mut Output::new(args.global.output), data_dir);
        }
        Command::Explain(Explain { ref what, .. })
            if what.as_ref().is_none_or(|what| !what.contains('.')) =>
        {
            return explain::run(what.as_deref(), &mut Output::new(args.global.output));
        }
        _ => {}
    }
    let timeout = match &args.command {
        Command::Kms(_) | Command::Tenant(_) | Command::Backup(_) | Command::Restore(_) => KMS_TIMEOUT,
        Command::Index(Index::Create(_)) | Command::Validate { .. } => LONG_TIMEOUT,
        _ => TIMEOUT,
    };
    let mut context = Context::new(&args.global, timeout)?;
    let cx = &mut context;
    match args.command {
        Command::Status { jobs } => status::run(cx, jobs).await,
        Command::Kms(kms) => kms::run(cx, kms).await,
        Command::Keys(args) => keys::run(cx, args).await,
        Command::Encryption(args) => encryption::run(cx, args).await,
        Command::Tenant(args) => tenants::run(cx, args).await,
        Command::Backup(args) => backups::run(cx, args).await,
        Command::Restore(args) => backups::restore(cx, args).await,
        Command::Alerts(args) => alerts::run(cx, args).await,
        Command::Audit(Audit::Verify(members)) => audit::verify(cx, members).await,
        Command::Insert(insert) => documents::insert(cx, insert).await,
        Command::Find(find) => documents::find(cx, find).await,
        Command::Count(count) => documents::count(cx, count).await,
        Command::Update(update) => documents::update(cx, update).await,
        Command::Delete(delete) => documents::delete(cx, delete).await,
        Command::FindAndModify(args) => queries::find_and_modify(cx, args).await,
        Command::Bulk(bulk) => bulk::run(cx, bulk).await,
        Command::Aggregate(aggregate) => queries::aggregate(cx, aggregate).await,
        Command::Distinct(distinct) => queries::distinct(cx, distinct).await,
        Command::Watch(args) => watch::run(cx, args).await,
        Command::Index(index) => indexes::run(cx, index).await,
        Command::SearchIndex(index) => search_indexes::run(cx, index).await,
        Command::Stats { name } => queries::stats(cx, &name).await,
        Command::Validate { namespace } => queries::validate(cx, &namespace).await,
        Command::RunCommand(command) => queries::run_command(cx, command).await,
        Command::Explain(args) => {
            let namespace = args.what.as_deref().unwrap_or_default().parse().map_err(Failure::Usage)?;
            queries::explain(cx, &namespace, args).await
        }
        Command::Import(import) => import::run(cx, import).await,
        Command::Export(export) => export::run(cx, export).await,
        Command::Db(db) => databases::run(cx, db).await,
        Command::Collection(collection) => collections::run(cx, collection).await,
        Command::Member(member) => members::run(cx, member).await,
        Command::User(user) => users::run(cx, user).await,
        Command::Queries(args) => query_shapes::run(cx, args).await,
        Command::Hash(hash) => hash::run(cx, hash).await,
        Command::Completions { .. }
        | Command::ManPages { .. }
        | Command::DevKms(_)
        | Command::Certs(_)
        | Command::Migrate(_) => Ok(()),
    }
}
