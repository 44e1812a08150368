//! Lends the documents of a collection scan to a reader. Once a scan proves long, a second thread reads ahead, because
//! reading takes about as long as filtering, sorting or grouping. It serves writes, and
//! the scans that [`super::ParallelScan`] can't divide.
//!
//! Invariant: the reader sees the same documents and errors in the same order either way.

use std::{
    mem,
    ops::ControlFlow,
    sync::mpsc::{SyncSender, sync_channel},
    thread,
};

use coffer_document::{Direction, KeyRange, Scan, Source};

use super::{CollectionReader, Progress, as_it_is, byte_list::ByteList};
use crate::{error::StorageError, wipe::on_wiped_stack};

/// Keys and documents, one after the other.
type Block = ByteList;

/// Passes the keys and documents of `scan` after `progress` to `take` until it returns false. Returns where to continue; `None`
/// at the end. `view` returns views of one state.
///
/// # Errors
/// Those of `take`; the read was cancelled, the database was dropped, or the disk fails.
pub fn scan_documents<'a>(
    view: impl Fn() -> CollectionReader<'a> + Sync,
    scan: &Scan,
    progress: &Progress,
    mut take: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
) -> Result<Option<Progress>, StorageError> {
    let own = view();
    let rest = |progress: &Progress| progress.rest_of(&scan.ranges, scan.direction);
    let mut read = 0;
    let mut pauses = false;
    let last = each(&own, scan.direction, rest(progress), |key, document| {
        (read, pauses) = (read + 1, !take(key, document)?);
        Ok(!pauses && read < own.state.instance.thresholds().read_ahead_documents)
    })?;
    let Some(progress) = last.as_ref().filter(|_| !pauses) else { return Ok(last) };
    thread::scope(|scope| {
        let (sender, blocks) = sync_channel(1);
        let view = &view;
        let ranges = rest(progress);
        let reader = move || on_wiped_stack(|| read_ahead(&view(), scan, ranges, &sender));
        if thread::Builder::new().name("read-ahead".to_owned()).spawn_scoped(scope, reader).is_err() {
            return each(&own, scan.direction, rest(progress), take);
        }
        for block in blocks {
            let block: Block = block?;
            // It is freed here, which would otherwise count against what this thread allocates.
            coffer_memory::adopt(block.allocated().cast_signed());
            let mut items = block.iter();
            while let Some((key, document)) = items.next().zip(items.next()) {
                own.check()?;
                if !take(key, document)? {
                    return Ok(Some(Progress::Behind(key.to_vec())));
                }
            }
        }
        Ok(None)
    })
}

/// Sends the documents in `ranges`, until nobody receives them.
fn read_ahead(
    view: &CollectionReader<'_>,
    scan: &Scan,
    ranges: Vec<KeyRange>,
    sender: &SyncSender<Result<Block, StorageError>>,
) {
    let mut block = Block::default();
    let ended = each(view, scan.direction, ranges, |key, document| {
        let size = key.len() + document.len();
        if size > block.room() {
            let next = Block::with_capacity(
                block.len(),
                view.state.instance.thresholds().read_ahead_bytes.max(size),
            );
            if sender.send(Ok(mem::replace(&mut block, next))).is_err() {
                return Ok(false);
            }
        }
        block.push(key);
        block.push(document);
        Ok(true)
    });
    // The receiver may have all that it wants.
    let _ = sender.send(Ok(block));
    if let Err(error) = ended {
        let _ = sender.send(Err(error));
    }
}

/// As [`scan_documents`] on this thread.
pub(super) fn each(
    view: &CollectionReader<'_>,
    direction: Direction,
    ranges: Vec<KeyRange>,
    mut take: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
) -> Result<Option<Progress>, StorageError> {
    let mut documents = view.read(Source::Collection, ranges, direction, as_it_is);
    let mut lend = |key: &[u8], document: &[u8]| {
        Ok(if take(key, document)? { ControlFlow::Continue(()) } else { ControlFlow::Break(key.to_vec()) })
    };
    while let Some(flow) = documents.next_with(&mut lend)? {
        if let ControlFlow::Break(key) = flow {
            return Ok(Some(Progress::Behind(key)));
        }
    }
    Ok(None)
}
