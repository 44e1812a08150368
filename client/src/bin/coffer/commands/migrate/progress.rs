//! The status of a migration on standard error: a bar on a terminal, and else a line now and then.

use std::time::{Duration, Instant};

use coffer_migrate::{Phase, Status};
use indicatif::{ProgressBar, ProgressStyle};

use super::printable;
use crate::table::{counted, documents, grouped};

const FRAME: Duration = Duration::from_millis(100);
const LINE: Duration = Duration::from_secs(5);

/// Shows the `status` while `work` runs.
pub async fn with_progress<T>(status: impl Fn() -> Status, work: impl Future<Output = T>) -> T {
    let bar = ProgressBar::new_spinner();
    let mut work = Box::pin(work);
    let mut frames = tokio::time::interval(FRAME);
    let mut phase = Phase::Starting;
    let mut printed = Instant::now();
    loop {
        let result = tokio::select! {
            result = &mut work => Some(result),
            _ = frames.tick() => None,
        };
        let status = status();
        for notice in &status.notices {
            bar.suspend(|| eprintln!("{}", printable(notice)));
        }
        if let Some(result) = result {
            bar.finish_and_clear();
            return result;
        }
        if !bar.is_hidden() {
            draw(&bar, &status);
        } else if status.phase != phase || printed.elapsed() >= LINE {
            eprintln!("{}", describe(&status));
            (phase, printed) = (status.phase, Instant::now());
        }
    }
}

fn draw(bar: &ProgressBar, status: &Status) {
    let has_end = matches!(status.phase, Phase::Copying | Phase::Verifying) && status.total_documents > 0;
    if let Ok(style) = ProgressStyle::with_template(if has_end {
        "{bar:30} {percent:>3}%  {msg}, {eta} left"
    } else {
        "{spinner} {msg}"
    }) {
        bar.set_style(style);
    }
    bar.set_length(status.total_documents.max(status.documents));
    bar.set_position(status.documents);
    bar.set_message(describe(status));
    bar.tick();
}

fn describe(status: &Status) -> String {
    let share = format!(
        "{} of {}",
        grouped(status.documents),
        documents(status.total_documents.max(status.documents))
    );
    match status.phase {
        Phase::Starting => "reading both sides".to_owned(),
        Phase::Copying => format!("copying: {share}"),
        Phase::Indexing => "building indexes".to_owned(),
        Phase::Following => match status.lag {
            Some(lag) => format!(
                "following: lag {:.1} s, {} applied",
                lag.as_secs_f64(),
                counted(status.changes, "change")
            ),
            None => "following: reading the first changes".to_owned(),
        },
        Phase::Verifying => format!("comparing: {share}"),
        Phase::StandingBy => "standing by: another `coffer migrate` is ending the migration".to_owned(),
    }
}
