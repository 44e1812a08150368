//! Limits the steps and the memory of an evaluation.

use std::{
    borrow::Cow,
    cell::{Cell, RefCell},
    rc::Rc,
};

use bson::{Bson, Document};

use super::Value;
use crate::ErrorCode;
use crate::limits::Limits;
use crate::{
    Collation, DocumentError, Rules, Variables,
    limits::{MAX_EXPRESSION_BYTES, MAX_EXPRESSION_STEPS, MAX_NESTING},
    memory,
    pattern::{Pattern, RecentPatterns},
    work,
};

/// Counts the steps and the memory of an evaluation.
///
/// Invariant: every owned value that a node returns has been counted, and is nested no deeper than [`MAX_NESTING`].
/// Borrowed values are free. When a node returns, its intermediate values are dropped, and only its result counts.
///
/// Members must agree on which evaluations fail, so the costs may only change with the feature version.
pub(super) struct Meter {
    held: Cell<usize>,
    steps: Cell<usize>,
    /// Steps for patterns that were already counted for the thread: they only count towards the limit.
    counted: Cell<usize>,
    draws: Cell<u64>,
    patterns: RefCell<RecentPatterns>,
    most_held: usize,
    most_steps: usize,
    rules: Rules,
    pub(super) limits: Limits,
    collation: Collation,
}

impl Meter {
    /// For one evaluation under the given rules.
    pub(super) fn new(variables: &Variables) -> Self {
        Self::with_limits(MAX_EXPRESSION_BYTES, MAX_EXPRESSION_STEPS, variables)
    }

    /// With its own limits, in bytes and steps.
    pub(super) fn with_limits(most_held: usize, most_steps: usize, variables: &Variables) -> Self {
        Self {
            held: Cell::new(0),
            steps: Cell::new(0),
            counted: Cell::new(0),
            draws: Cell::new(0),
            patterns: RefCell::default(),
            most_held,
            most_steps,
            rules: variables.rules(),
            limits: variables.limits,
            collation: variables.collation().clone(),
        }
    }

    /// The rules for the operators' results.
    pub(super) fn rules(&self) -> Rules {
        self.rules
    }

    /// How operators compare strings.
    pub(super) fn collation(&self) -> &Collation {
        &self.collation
    }

    /// A different number each time: 0, 1 and so on.
    pub(super) fn draw(&self) -> u64 {
        self.draws.replace(self.draws.get() + 1)
    }

    /// The work so far.
    pub(super) fn steps(&self) -> usize {
        self.steps.get()
    }

    /// The work so far, without compiling the patterns that the thread had.
    pub(super) fn new_steps(&self) -> usize {
        self.steps.get().saturating_sub(self.counted.get())
    }

    /// Counts steps; a step is the cost of a simple operator.
    pub(super) fn work(&self, steps: usize) -> Result<(), DocumentError> {
        let steps = self.steps.get().saturating_add(steps);
        self.steps.set(steps);
        if steps > self.most_steps {
            return Err(DocumentError::max_time_ms_expired(format!(
                "evaluating the expression takes more than {MAX_EXPRESSION_STEPS} steps for one document: \
                 it processes too many values"
            )));
        }
        memory::check()
    }

    /// Compiles a regular expression; its cost counts unless it is cached.
    pub(super) fn pattern(&self, source: &str, options: &str) -> Result<Rc<Pattern>, DocumentError> {
        self.patterns.borrow_mut().read(source, (options, self.rules), |steps, is_counted| {
            if is_counted {
                self.counted.set(self.counted.get() + steps);
            }
            self.work(steps)
        })
    }

    /// Counts the cost of reading `values`, which is their size.
    pub(super) fn read(&self, values: &[Value<'_>]) -> Result<(), DocumentError> {
        for value in values.iter().flatten() {
            if matches!(**value, Bson::Array(_) | Bson::Document(_) | Bson::String(_)) {
                self.work(
                    size(value, self.limits.nesting)? / size_of::<Bson>() + self.collation.steps(value),
                )?;
            }
        }
        Ok(())
    }

    /// The current memory, for [`Meter::release`] and [`Meter::keep`].
    pub(super) fn mark(&self) -> usize {
        self.held.get()
    }

    /// Releases what was counted since `mark`.
    pub(super) fn release(&self, mark: usize) {
        self.held.set(mark);
    }

    /// Releases what was counted since `mark`, except `value`.
    pub(super) fn keep<'v>(&self, mark: usize, value: Value<'v>) -> Result<Value<'v>, DocumentError> {
        self.release(mark);
        if let Some(Cow::Owned(value)) = &value {
            self.hold(size(value, self.limits.nesting)?)?;
        }
        Ok(value)
    }

    /// Converts `value` to an owned one, to be stored in another value: a copy is counted before it is made.
    pub(super) fn own(&self, value: Cow<'_, Bson>) -> Result<Bson, DocumentError> {
        match value {
            Cow::Borrowed(value) => {
                self.hold(size(value, self.limits.nesting)?).and_then(|()| memory::copy(value))
            }
            Cow::Owned(value) => Ok(value),
        }
    }

    /// Fails if there is no memory for `count` more values, without counting them.
    pub(super) fn check_room(&self, count: usize) -> Result<(), DocumentError> {
        let held = self.held.get().saturating_add(count.saturating_mul(size_of::<Bson>()));
        if held > self.most_held {
            return Err(DocumentError::new(
                ErrorCode::ExceededMemoryLimit,
                format!(
                    "the values of the expression would exceed {MAX_EXPRESSION_BYTES} bytes for one document"
                ),
            ));
        }
        memory::reserve::<Bson>(count)
    }

    fn hold(&self, bytes: usize) -> Result<(), DocumentError> {
        self.work(bytes / size_of::<Bson>())?;
        self.held.set(self.held.get().saturating_add(bytes));
        self.check_room(0)
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        work::count(self.new_steps());
    }
}

/// The memory of `value` in bytes, if it has no more than `levels` nested arrays and documents.
fn size(value: &Bson, levels: usize) -> Result<usize, DocumentError> {
    let more = match value {
        Bson::Array(elements) => {
            let levels = below(levels)?;
            let mut bytes = 0;
            for element in elements {
                bytes += size(element, levels)?;
            }
            bytes
        }
        Bson::Document(document) => size_of_fields(document, below(levels)?)?,
        Bson::JavaScriptCodeWithScope(code) => code.code.len() + size_of_fields(&code.scope, below(levels)?)?,
        Bson::String(text) | Bson::Symbol(text) | Bson::JavaScriptCode(text) => text.len(),
        Bson::Binary(binary) => binary.bytes.len(),
        _ => 0,
    };
    Ok(size_of::<Bson>() + more)
}

fn size_of_fields(document: &Document, levels: usize) -> Result<usize, DocumentError> {
    let mut bytes = 0;
    for (name, value) in document {
        bytes += size_of::<String>() + name.len() + size(value, levels)?;
    }
    Ok(bytes)
}

fn below(levels: usize) -> Result<usize, DocumentError> {
    levels.checked_sub(1).ok_or_else(|| {
        DocumentError::overflow(format!(
            "the expression creates a value that is nested deeper than {MAX_NESTING} levels"
        ))
    })
}
