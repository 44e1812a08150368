//! Runs work on many databases in parallel. That pays because opening or flushing a database mostly waits for syncs.

use std::{panic::resume_unwind, thread};

use crate::{error::StorageError, wipe::on_wiped_stack};

/// Up to this many databases are handled by one thread, because starting another isn't worth it.
pub const FEW: usize = 16;

/// The most threads that one call of `for_all` uses, including the caller's.
const MAX_THREADS: usize = 8;

/// Calls `work` for each of `databases`, on several threads if there are many, and returns the results in the order of
/// `databases`. Blocks until all threads have ended.
///
/// # Errors
/// `work` fails, or a thread can't be started. A thread stops at its first error while the others finish their shares,
/// and the error that comes first in the order of `databases` is returned.
pub fn for_all<T: Sync, R: Send>(
    databases: &[T],
    work: impl Fn(&T) -> Result<R, StorageError> + Sync,
) -> Result<Vec<R>, StorageError> {
    let run = |share: &[T]| share.iter().map(&work).collect::<Result<Vec<R>, _>>();
    let mut shares = databases.chunks(databases.len().div_ceil(MAX_THREADS).max(FEW));
    let own = shares.next().unwrap_or_default();
    thread::scope(|scope| {
        // The extra threads wipe their stacks afterwards: the work may leave documents there, and the C library keeps
        // the stacks for later threads.
        let others: Vec<_> = shares
            .map(|share| thread::Builder::new().spawn_scoped(scope, move || on_wiped_stack(|| run(share))))
            .collect();
        let mut results = run(own)?;
        for other in others {
            let other = other.map_err(|error| StorageError::io("start a thread", error))?;
            results.extend(other.join().unwrap_or_else(|panic| resume_unwind(panic))?);
        }
        Ok(results)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn results_keep_their_order_and_no_error_is_lost() {
        for (count, threads) in [(0, 0), (FEW, 1), (FEW + 1, 2), (1000, MAX_THREADS)] {
            let all: Vec<usize> = (0..count).collect();
            let (done, ids): (Vec<_>, HashSet<_>) =
                for_all(&all, |n| Ok((*n, thread::current().id()))).unwrap().into_iter().unzip();
            assert_eq!((&done, ids.len()), (&all, threads));
            let fails_last =
                for_all(&all, |n| if n + 1 == count { Err(StorageError::Closed) } else { Ok(()) });
            assert_eq!(fails_last.is_err(), count > 0);
        }
    }
}
