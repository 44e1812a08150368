//! `$sort` and `$sample`, which is a sort by random numbers.

use bson::{Bson, Document};

use crate::{
    Collation, DocumentError, FieldReader, Sort,
    compare::type_name,
    number::Number,
    pipeline::{
        Host,
        context::Context,
        merge::Merge,
        operator::Operator,
        random::Random,
        sink::{LentRow, Sink},
        sorter::Sorter,
        specification::Specification,
    },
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
    match number.to_integer().map(u64::try_from) {
        Some(Ok(size)) if size > 0 => Ok(size),
        _ => Err(DocumentError::location(28747, "size argument to $sample must be a positive integer")),
    }
}

/// The sort criterion.
enum Order {
    /// With the reader of its fields.
    Sort(Sort, Box<FieldReader>),
    Chance(Random),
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
        let fields = Box::new(FieldReader::of_paths(sort.fields().map(|(path, _)| path.text())));
        Self {
            order: Order::Sort(sort, fields),
            state: SortPhase::Taking(Sorter::new("$sort", wanted, context)),
        }
    }

    /// `size` random rows; `stage` makes the samples of one pipeline independent.
    pub(super) fn sample(size: u64, stage: u64, context: &Context<H>) -> Self {
        let random = Random::new(context.variables.seed(), stage);
        Self {
            order: Order::Chance(random),
            state: SortPhase::Taking(Sorter::new("$sample", Some(size), context)),
        }
    }
}

impl<H: Host> Sink<H> for Sorting<H> {
    fn take_lent(&mut self, row: LentRow<'_>, context: &Context<H>) -> Result<(), H::Error> {
        let SortPhase::Taking(sorter) = &mut self.state else { return Ok(()) };
        match &mut self.order {
            Order::Sort(sort, fields) => {
                sorter.push_lent(sort.key(row.stored.fields(fields)?).as_bytes(), row, context)
            }
            Order::Chance(random) => sorter.push_lent(&random.next().to_be_bytes(), row, context),
        }
    }
}

impl<H: Host> Operator<H> for Sorting<H> {
    fn push(&mut self, row: Document, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        if let SortPhase::Taking(sorter) = &mut self.state {
            match &mut self.order {
                Order::Sort(sort, _) => sorter.push(sort.stage_key(&row).as_bytes(), &row, context)?,
                Order::Chance(random) => sorter.push(&random.next().to_be_bytes(), &row, context)?,
            }
        }
        Ok(None)
    }

    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        Some(self)
    }

    fn sorted(&mut self) -> Option<&mut Merge<H>> {
        if let SortPhase::Giving(rows) = &mut self.state { Some(rows) } else { None }
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let Order::Sort(_, fields) = &mut self.order {
            fields.clear();
        }
        if let SortPhase::Taking(sorter) = std::mem::replace(&mut self.state, SortPhase::Turning) {
            self.state = SortPhase::Giving(sorter.finish()?);
        }
        Ok(())
    }

    fn next(&mut self, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        match &mut self.state {
            SortPhase::Giving(rows) => rows.next_document(),
            _ => Ok(None),
        }
    }
}
