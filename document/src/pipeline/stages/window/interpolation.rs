//! `$linearFill`: linear interpolation between the previous and the next known value.

use bson::Bson;

use super::{frame::Position, partition::Reader};
use crate::{
    DocumentError,
    compare::{compare, type_name},
    expression::Expression,
    number::{self, Number},
    pipeline::{Host, context::Context},
};

/// A known value.
struct Known {
    index: u64,
    order: Bson,
    value: Bson,
}

/// `$linearFill`, advanced row by row.
pub(super) struct Interpolation<H: Host> {
    reader: Reader<H>,
    /// How many rows were read.
    read: u64,
    before: Option<Known>,
    /// The next known value, starting at the current row.
    after: Option<Known>,
    last_order: Option<Bson>,
}

impl<H: Host> Interpolation<H> {
    pub(super) fn new(reader: Reader<H>) -> Self {
        Self { reader, read: 0, before: None, after: None, last_order: None }
    }

    /// The value for the current row. Rows are processed in order.
    pub(super) fn value(
        &mut self,
        expression: &Expression,
        position: &Position<'_>,
        context: &Context<H>,
    ) -> Result<Bson, H::Error> {
        if self.after.as_ref().is_some_and(|after| after.index < position.index) {
            self.before = self.after.take();
        }
        while self.after.is_none() && self.read < position.len {
            context.host.check()?;
            let Some(row) = self.reader.next()? else { break };
            let order = Self::order(position.order_of(row.document())?, &mut self.last_order)?;
            let value = expression.of_row(&context.row(row.row()))?.decode()?;
            match value {
                Bson::Null | Bson::Undefined => {}
                value if Number::of(&value).is_some() => {
                    self.after = Some(Known { index: self.read, order, value });
                }
                other => {
                    return Err(DocumentError::type_mismatch(format!(
                        "Value to be filled must be numeric or nullish, but found {}",
                        type_name(&other)
                    ))
                    .into());
                }
            }
            self.read += 1;
        }
        Ok(match (&self.before, &self.after) {
            (_, Some(after)) if after.index == position.index => after.value.clone(),
            (Some(before), Some(after)) => {
                between(before, after, &plain(position.order_of(position.row)?)).unwrap_or(Bson::Null)
            }
            _ => Bson::Null,
        })
    }

    /// A row's position: a number, or a date in milliseconds, that no other row has.
    fn order(order: Bson, last_order: &mut Option<Bson>) -> Result<Bson, DocumentError> {
        let is_date = |order: &Bson| matches!(order, Bson::DateTime(_));
        if Number::of(&order).is_none() && !is_date(&order) {
            return Err(DocumentError::type_mismatch(format!(
                "Expected the sortBy field to be a number or a date, but it was {}",
                type_name(&order)
            )));
        }
        if let Some(last) = last_order {
            if is_date(last) != is_date(&order) {
                return Err(DocumentError::type_mismatch(
                    "Conflicting sort value types, previous and current type don't match",
                ));
            }
            if compare(last, &order).is_eq() {
                return Err(DocumentError::location(
                    6050106,
                    "There can be no repeated values in the sort field",
                ));
            }
        }
        *last_order = Some(order.clone());
        Ok(plain(order))
    }
}

fn plain(order: Bson) -> Bson {
    match order {
        Bson::DateTime(date) => Bson::Int64(date.timestamp_millis()),
        other => other,
    }
}

/// The interpolated value at `order`.
fn between(before: &Known, after: &Known, order: &Bson) -> Option<Bson> {
    let rise = number::subtract_widening(&after.value, &before.value)?;
    let run = number::subtract_widening(&after.order, &before.order)?;
    let distance = number::subtract_widening(order, &before.order)?;
    let added = number::multiply_widening(&number::divide(&rise, &run)?, &distance)?;
    number::add_widening(&before.value, &added)
}
