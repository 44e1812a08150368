//! `coffer watch`.

use std::io::{self, Write};
use std::pin::pin;
use std::sync::mpsc;
use std::time::Duration;

use bson::{Document, doc};
use coffer_client::{ChangeStream, Error, ErrorKind, WatchOptions, WatchStart};
use coffer_proto::ErrorCode;
use futures::{FutureExt, TryStreamExt};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Context;
use super::documents::{argument, collection};
use super::queries::stages;
use crate::args::{Watch, Watched};
use crate::ext_json::to_line;
use crate::failure::Failure;

const AFTER_LOST_HISTORY: &str = "\
the events from this position are not stored. Watch again without --resume-after and --start-at, then read the data \
again to catch up. To keep events longer, raise the cluster parameter changeStreamRetention";

/// How long a line may take after Ctrl-C, if its reader stalls.
const LAST_LINE: Duration = Duration::from_secs(2);

/// Prints events until the limit, the end of the stream, or Ctrl-C.
pub async fn run(cx: &Context, args: Watch) -> Result<(), Failure> {
    // Before Ctrl-C is caught: it may read from the terminal.
    let mut pipeline = Vec::new();
    if let Some(filter) = &args.filter {
        pipeline.push(doc! { "$match": argument("the filter", filter)? });
    }
    if let Some(text) = &args.pipeline {
        pipeline.extend(stages(text)?);
    }
    let mut interrupted = pin!(tokio::signal::ctrl_c().fuse());
    let printer = Printer::start()?;
    let mut events = tokio::select! {
        Ok(()) = &mut interrupted => return Ok(()),
        opened = open(cx, &args, pipeline) => opened.map_err(explain)?,
    };
    let result = tokio::select! {
        biased;
        Ok(()) = interrupted => Ok(()),
        result = print(&printer, &mut events, &args) => match result {
            Err(Failure::Driver(error)) if error.kind() != ErrorKind::Refused => Err(error.into()),
            Err(Failure::Driver(error)) => return Err(explain(error)),
            result => return result,
        },
    };
    // The token is only right once the last event is printed.
    if let Ok(Ok(())) = timeout(LAST_LINE, printer.print(String::new())).await
        && let Some(token) = events.resume_token().and_then(|token| token.get_str("_data").ok())
    {
        eprintln!("coffer: to continue from here, use --resume-after {token}");
    }
    result
}

async fn open(cx: &Context, args: &Watch, pipeline: Vec<Document>) -> Result<ChangeStream, Error> {
    let start = match (&args.resume_after, args.start_at) {
        (Some(token), _) => WatchStart::StartAfter(token.clone()),
        (None, Some(time)) => WatchStart::AtOperationTime(time),
        (None, None) => WatchStart::Now,
    };
    let options = WatchOptions {
        start,
        full_document: args.full_document.map(Into::into).unwrap_or_default(),
        full_document_before_change: args.before.map(Into::into).unwrap_or_default(),
        show_expanded_events: args.expanded,
        read_concern: args.read.into(),
        ..WatchOptions::default()
    };
    match &args.watched {
        None => cx.client.watch(pipeline, options).await,
        Some(Watched::Database(name)) => cx.client.database(name).watch(pipeline, options).await,
        Some(Watched::Collection(namespace)) => collection(cx, namespace).watch(pipeline, options).await,
    }
}

async fn print(printer: &Printer, events: &mut ChangeStream, args: &Watch) -> Result<(), Failure> {
    for _ in 0..if args.limit == 0 { u64::MAX } else { args.limit } {
        let Some(event) = events.try_next().await? else { break };
        printer.print(to_line(event, args.canonical) + "\n").await?;
    }
    Ok(())
}

fn explain(error: Error) -> Failure {
    match error.code().and_then(ErrorCode::of) {
        Some(ErrorCode::ChangeStreamHistoryLost) => {
            Failure::Refused(format!("{error}\n{AFTER_LOST_HISTORY}"))
        }
        _ => error.into(),
    }
}

/// Writes to standard output on its own thread, so that Ctrl-C also ends the program while its reader stalls.
struct Printer(mpsc::Sender<(String, oneshot::Sender<io::Result<()>>)>);

impl Printer {
    fn start() -> io::Result<Self> {
        let (sender, texts) = mpsc::channel();
        let printer = Self(sender);
        std::thread::Builder::new().spawn(move || {
            let mut out = io::stdout();
            for (text, done) in texts {
                let result = out.write_all(text.as_bytes()).and_then(|()| out.flush());
                let has_failed = result.is_err();
                drop(done.send(result));
                if has_failed {
                    break;
                }
            }
        })?;
        Ok(printer)
    }

    /// Waits until `text` and everything before it is written.
    async fn print(&self, text: String) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        drop(self.0.send((text, done)));
        written.await.map_err(io::Error::other)?
    }
}
