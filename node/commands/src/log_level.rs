//! The level of this process's log, in MongoDB's numbers: 0 is normal, 1 is `debug`, and more is `trace`.

use parking_lot::Mutex;

type Switch = Box<dyn Fn(i32) + Send>;

static LEVEL: Mutex<Option<(i32, Switch)>> = Mutex::new(None);

/// Lets `setParameter` change the log, which is at `level` now.
pub fn offer(level: i32, switch: impl Fn(i32) + Send + 'static) {
    *LEVEL.lock() = Some((level, Box::new(switch)));
}

pub(crate) fn get() -> i32 {
    LEVEL.lock().as_ref().map_or(0, |(level, _)| *level)
}

/// Returns the level before; `None` if it can't be changed.
pub(crate) fn set(new: i32) -> Option<i32> {
    let mut offered = LEVEL.lock();
    let (level, switch) = offered.as_mut()?;
    switch(new);
    Some(std::mem::replace(level, new))
}
