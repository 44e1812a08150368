//! A window that slides over a partition, and the state of a function in it.

use std::collections::VecDeque;

use bson::Bson;

use super::{
    bounds::{Bound, Bounds, check_ordered, is_ordered, shifted},
    function::Gather,
    gathered::Gathered,
    partition::Reader,
};
use crate::{
    DocumentError,
    compare::compare,
    pipeline::{Host, context::Context, memory::Reservation, plain_path::PlainPath},
};

/// A function's window, advanced row by row.
pub(super) struct Frame<H: Host> {
    reader: Reader<H>,
    gathered: Gathered,
    held: Reservation,
    /// The sort values of the rows in the window, if rows can leave and the window needs them.
    orders: VecDeque<Bson>,
    /// The index of the row after the window.
    end: u64,
    /// The function's input and the sort value of that row, if already read.
    waiting: Option<(Option<Bson>, Bson)>,
    /// The result for the rows in the window.
    value: Option<Bson>,
}

/// The context for advancing a window.
pub(super) struct Position<'a> {
    /// The index of the current row.
    pub(super) index: u64,
    /// The number of rows in the partition.
    pub(super) len: u64,
    /// The present row.
    pub(super) row: &'a [u8],
    /// The sort field.
    pub(super) sort_field: Option<&'a PlainPath>,
}

impl Position<'_> {
    /// The value of the sort field in a row.
    pub(super) fn order_of(&self, row: &[u8]) -> Result<Bson, DocumentError> {
        self.sort_field.map_or(Ok(Bson::Null), |field| field.read(row)?.or_null().decode())
    }
}

impl<H: Host> Frame<H> {
    pub(super) fn new(
        reader: Reader<H>,
        gather: &Gather,
        bounds: &Bounds,
        context: &Context<H>,
    ) -> Result<Self, H::Error> {
        Ok(Self {
            reader,
            gathered: Gathered::new(gather, bounds.slides(), &context.variables)?,
            held: context.memory.reserve(),
            orders: VecDeque::new(),
            end: 0,
            waiting: None,
            value: None,
        })
    }

    /// Its approximate memory in bytes.
    pub(super) fn held(&self) -> usize {
        // The sort value of a window by range must be a number or a date.
        self.gathered.held() + self.orders.len() * size_of::<Bson>()
    }

    /// The result for the current row. Rows are processed in order.
    pub(super) fn value(
        &mut self,
        gather: &Gather,
        bounds: &Bounds,
        position: &Position<'_>,
        context: &Context<H>,
    ) -> Result<Bson, H::Error> {
        match bounds {
            Bounds::Documents(lower, upper) => {
                let at = |bound: &Bound<i64>, unbounded: u64| match bound {
                    Bound::Unbounded => unbounded,
                    Bound::Current => position.index,
                    Bound::At(distance) => position.index.saturating_add_signed(*distance),
                };
                // An upper bound before the first row leaves the window empty.
                let end = match upper {
                    Bound::At(distance) if distance.unsigned_abs() > position.index && *distance < 0 => 0,
                    Bound::Unbounded => position.len,
                    upper => at(upper, 0).saturating_add(1).min(position.len),
                };
                while self.end < end && self.take_in(gather, bounds, position, context, &|_| true)? {}
                let first = at(lower, 0);
                self.let_out(gather, context, &|index, _| index < first)?;
            }
            Bounds::Range(ends, unit) => {
                let [lower, upper] = ends.as_ref();
                let here = position.order_of(position.row)?;
                check_ordered(&here, *unit)?;
                let limit = |bound: &Bound<Bson>| match bound {
                    Bound::At(distance) => shifted(&here, distance, *unit).map(Some),
                    _ => Ok(None),
                };
                let least = limit(lower)?;
                let greatest = limit(upper)?;
                let index = position.index;
                loop {
                    if *upper == Bound::Current && self.end > index {
                        break;
                    }
                    // Values of other types sort after everything that the window can include.
                    let fits = |order: &Bson| {
                        is_ordered(order, *unit)
                            && greatest.as_ref().is_none_or(|greatest| compare(order, greatest).is_le())
                    };
                    if !self.take_in(gather, bounds, position, context, &fits)? {
                        break;
                    }
                }
                let current = *lower == Bound::Current;
                self.let_out(gather, context, &|member, order| {
                    current && member < index
                        || least
                            .as_ref()
                            .zip(order)
                            .is_some_and(|(least, order)| compare(order, least).is_lt())
                })?;
            }
        }
        if let Some(value) = &self.value {
            return Ok(value.clone());
        }
        self.held.set(self.held());
        let value = self.gathered.value()?;
        let value = if matches!(self.gathered, Gathered::Growing(_)) { value } else { gather.shown(value) };
        self.value = Some(value.clone());
        Ok(value)
    }

    /// Adds the next row if its sort value `fits`; false if it doesn't, or there is none.
    fn take_in(
        &mut self,
        gather: &Gather,
        bounds: &Bounds,
        position: &Position<'_>,
        context: &Context<H>,
        fits: &dyn Fn(&Bson) -> bool,
    ) -> Result<bool, H::Error> {
        let (input, order) = match self.waiting.take() {
            Some(waiting) => waiting,
            None => {
                context.host.check()?;
                let Some(row) = self.reader.next()? else { return Ok(false) };
                let order = position.order_of(row.document())?;
                (gather.input(&context.row(row.row()), &order)?, order)
            }
        };
        if !fits(&order) {
            self.waiting = Some((input, order));
            return Ok(false);
        }
        self.end += 1;
        self.value = None;
        self.gathered.add(input)?;
        if bounds.slides() && matches!(bounds, Bounds::Range(..)) {
            self.orders.push_back(order);
        }
        Ok(true)
    }

    /// Removes the first rows for which `leaves` returns true, by their index and sort value.
    fn let_out(
        &mut self,
        gather: &Gather,
        context: &Context<H>,
        leaves: &dyn Fn(u64, Option<&Bson>) -> bool,
    ) -> Result<(), H::Error> {
        while let Some(first) = self.gathered.first()
            && leaves(first, self.orders.front())
        {
            self.orders.pop_front();
            self.value = None;
            self.gathered.remove_first();
        }
        Ok(self.gathered.restore(gather, &context.variables)?)
    }
}
