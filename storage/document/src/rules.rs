//! Versioned evaluation rules.
//!
//! Each member evaluates the commands in the log on its own and must get the same result as the others, also during a
//! rolling upgrade and when an old entry is replayed. So each command's feature version selects the rules for its
//! evaluation; reads use the newest.
//!
//! Changes to the results of a filter, an update or an expression must check the rules: [`crate::Variables::rules`], or
//! those that [`Rules::enforce`] has set.
//! The content of indexes must not depend on rules: keys, and the filters of partial indexes, are written once and read
//! forever.

use std::cell::Cell;

thread_local! {
    static IN_FORCE: Cell<Rules> = const { Cell::new(Rules::Feature10) };
}

/// The rules of a feature version, in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rules {
    /// Those of version 4 and earlier.
    Feature4,
    /// Those of version 5.
    Feature5,
    /// Those of versions 6 to 9.
    Feature6,
    /// Those of version 10.
    #[default]
    Feature10,
}

impl Rules {
    /// All of them, in ascending order.
    pub const ALL: [Self; 4] = [Self::Feature4, Self::Feature5, Self::Feature6, Self::Feature10];

    /// The rules for an entry's feature version.
    pub fn of_feature(feature: u32) -> Self {
        match feature {
            ..5 => Self::Feature4,
            5 => Self::Feature5,
            6..10 => Self::Feature6,
            10.. => Self::Feature10,
        }
    }

    /// Evaluates something under these rules. Its variables must have the same.
    pub fn enforce<T>(self, evaluate: impl FnOnce() -> T) -> T {
        /// Also after a panic, which the thread survives.
        struct Restore(Rules);
        impl Drop for Restore {
            fn drop(&mut self) {
                IN_FORCE.set(self.0);
            }
        }
        let _outer = Restore(IN_FORCE.replace(self));
        evaluate()
    }

    /// Whether this thread evaluates by these rules or newer ones: for code that has no variables.
    pub(crate) fn apply(self) -> bool {
        IN_FORCE.get() >= self
    }

    /// The version of the collation data for new indexes, and for commands that specify a collation.
    pub fn collation_version(self) -> u32 {
        match self {
            Self::Feature4 | Self::Feature5 | Self::Feature6 | Self::Feature10 => 1,
        }
    }
}
