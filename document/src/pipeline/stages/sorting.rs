//! `$sort` and `$sample`, which is a sort by random numbers.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use bson::Bson;

use crate::{
    Collation, DocumentError, RowBytes, Sort,
    compare::type_name,
    number::Number,
    pipeline::{
        Host,
        context::Context,
        merge::Merge,
        operator::{Flow, Operator},
        random::Random,
        sink::{Keying, Sink},
        sorter::Sorter,
        specification::Specification,
    },
    raw::{Row, append},
};

/// Reads the argument of `$sort`.
pub(super) fn parse_sort(argument: &Bson, collation: &Collation) -> Result<Sort, DocumentError> {
    match argument {
        Bson::Document(sort) if sort.is_empty() => {
            Err(DocumentError::location(15976, "$sort stage must have at least one sort key"))
        }
        Bson::Document(sort) => Sort::parse_with(sort, collation),
        other => Err(DocumentError::location(
            15973,
            format!("the $sort key specification must be an object, but found {}", type_name(other)),
        )),
    }
}

/// Parses the argument of `$sample`: the number of rows.
pub(super) fn parse_sample(argument: &Bson) -> Result<u64, DocumentError> {
    let Bson::Document(fields) = argument else {
        return Err(DocumentError::location(28745, "the $sample stage specification must be an object"));
    };
    if let Some(unknown) = fields.keys().find(|name| *name != "size") {
        return Err(DocumentError::location(28748, format!("unrecognized option to $sample: {unknown}")));
    }
    let size = Specification::of("$sample", fields, &["size"])?
        .get("size")
        .ok_or_else(|| DocumentError::location(28749, "$sample stage must specify a size"))?;
    let number = Number::of(size)
        .ok_or_else(|| DocumentError::location(28746, "size argument to $sample must be a number"))?;
    match u64::try_from(number.truncated()) {
        Ok(size) if size > 0 => Ok(size),
        _ => Err(DocumentError::location(28747, "size argument to $sample must be a positive integer")),
    }
}

/// The sort criterion.
enum Order {
    Sort(Arc<ByFields>),
    Chance(Random),
}

/// A sort that the threads of a scan share.
struct ByFields {
    sort: Sort,
    /// Rows whose [`key_start`] is greater are behind the limit already, so no thread copies them.
    cutoff: AtomicU64,
}

/// A number that is greater only for a greater key.
fn key_start(key: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)))
}

impl ByFields {
    /// Writes the key of `row`, and returns whether the row may be ahead of the limit.
    fn write_key(&self, row: &Row<'_>, key: &mut Vec<u8>) -> Result<bool, DocumentError> {
        self.sort.write_key(row, Sort::stage_key, key)?;
        Ok(key_start(key) <= self.cutoff.load(Relaxed))
    }
}

impl Keying for ByFields {
    fn write_keyed(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<usize>, DocumentError> {
        if !self.write_key(row, out)? {
            return Ok(None);
        }
        let key_length = out.len();
        append(out, row.bytes()).map(|()| Some(key_length))
    }

    fn rejects(&self, row: &Row<'_>, key: &mut Vec<u8>) -> bool {
        self.cutoff.load(Relaxed) < u64::MAX && matches!(self.write_key(row, key), Ok(false))
    }
}

/// Reads all rows, and returns them in another order.
pub(in crate::pipeline) struct Sorting<H: Host> {
    order: Order,
    state: SortPhase<H>,
}

enum SortPhase<H: Host> {
    Taking(Sorter<H>),
    Giving(Merge<H>),
    /// Between the two.
    Turning,
}

impl<H: Host> Sorting<H> {
    /// By `sort`; `wanted` is the number of first rows needed.
    pub(in crate::pipeline) fn new(sort: Sort, wanted: Option<u64>, context: &Context<H>) -> Self {
        let order = Order::Sort(Arc::new(ByFields { sort, cutoff: AtomicU64::new(u64::MAX) }));
        Self { order, state: SortPhase::Taking(Sorter::new("$sort", wanted, context)) }
    }

    /// `size` random rows; `stage` makes the samples of one pipeline independent.
    pub(super) fn sample(size: u64, stage: u64, context: &Context<H>) -> Self {
        let random = Random::new(context.variables.next_seed(), stage);
        Self {
            order: Order::Chance(random),
            state: SortPhase::Taking(Sorter::new("$sample", Some(size), context)),
        }
    }
}

impl<H: Host> Sink<H> for Sorting<H> {
    fn keying(&self) -> Option<Arc<dyn Keying>> {
        let Order::Sort(order) = &self.order else { return None };
        Some(order.clone())
    }

    fn push_keyed(&mut self, key: &[u8], record: &[u8], context: &Context<H>) -> Result<(), H::Error> {
        if let SortPhase::Taking(sorter) = &mut self.state
            && sorter.wants(key)
        {
            sorter.push(key, record, context)?;
            if let (Order::Sort(order), Some(end)) = (&self.order, sorter.end()) {
                order.cutoff.store(key_start(end), Relaxed);
            }
        }
        Ok(())
    }
}

impl<H: Host> Operator<H> for Sorting<H> {
    fn push(&mut self, row: RowBytes<'_>, key: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        match &mut self.order {
            Order::Sort(order) => order.sort.write_key(&context.row(row), Sort::stage_key, key)?,
            Order::Chance(random) => key.extend(random.draw().to_be_bytes()),
        }
        self.push_keyed(key, row.both(), context).map(|()| Flow::Nothing)
    }

    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        Some(self)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let SortPhase::Taking(sorter) = std::mem::replace(&mut self.state, SortPhase::Turning) {
            self.state = SortPhase::Giving(sorter.finish()?);
        }
        Ok(())
    }

    fn next(&mut self, out: &mut Vec<u8>, _: &Context<H>) -> Result<bool, H::Error> {
        let SortPhase::Giving(rows) = &mut self.state else { return Ok(false) };
        let Some(record) = rows.next_record()? else { return Ok(false) };
        append(out, record.row().both())?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;
    use crate::Variables;

    #[test]
    fn only_rows_surely_behind_the_cutoff_are_rejected() {
        let sort = Sort::parse_with(&doc! {"name": 1}, Collation::SIMPLE).unwrap();
        let order = ByFields { sort, cutoff: AtomicU64::new(u64::MAX) };
        let variables = Variables::default();
        let row = |name: &str| doc! {"name": name}.to_vec().unwrap();
        let rejects = |name| order.rejects(&Row::light(&row(name), &variables), &mut Vec::new());
        assert!(!rejects("zebra"), "no limit is reached");
        let mut key = Vec::new();
        order.write_key(&Row::light(&row("middle of the list"), &variables), &mut key).unwrap();
        order.cutoff.store(key_start(&key), Relaxed);
        assert_eq!(["ant", "middle of the list, and more", "zebra"].map(rejects), [false, false, true]);
    }
}
