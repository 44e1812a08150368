//! `$bucketAuto`.

use std::sync::Arc;

use bson::{Bson, doc};

use super::{
    Scope, accumulation::Accumulation, bucket::is_computed, granularity::Granularity, group_syntax::Group,
};
use crate::{
    DocumentError, RowBytes,
    accumulator::Accumulator,
    compare::{compare, type_name},
    expression::Expression,
    number::Number,
    pipeline::{
        Host,
        context::Context,
        merge::Merge,
        operator::{Flow, Operator},
        record::Record,
        sink::{Keying, Sink},
        sorter::Sorter,
    },
    raw::{RawValue, Row, encoded},
};

/// Divides rows into buckets of about equal size.
pub(in crate::pipeline) struct BucketAuto {
    value: Expression,
    buckets: u32,
    granularity: Option<Granularity>,
    fields: Vec<(String, Accumulator)>,
}

impl BucketAuto {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let Bson::Document(fields) = argument else {
            return Err(wrong(40240, "The argument to $bucketAuto must be an object"));
        };
        let mut value = None;
        let mut buckets = None;
        let mut granularity = None;
        let mut output = None;
        for (name, argument) in fields {
            match (name.as_str(), argument) {
                ("groupBy", _) if is_computed(argument) => {
                    value = Some(Expression::parse(argument, scope.variables)?);
                }
                ("groupBy", _) => {
                    return Err(wrong(
                        40239,
                        "The $bucketAuto 'groupBy' field must be defined as a $-prefixed path or an expression object",
                    ));
                }
                ("buckets", _) => buckets = Some(parse_buckets(argument)?),
                ("granularity", Bson::String(name)) => granularity = Some(Granularity::parse(name)?),
                ("granularity", _) => {
                    return Err(wrong(40261, "The $bucketAuto 'granularity' field must be a string"));
                }
                ("output", Bson::Document(fields)) => output = Some(fields),
                ("output", _) => {
                    return Err(DocumentError::location(
                        40244,
                        format!(
                            "The $bucketAuto 'output' field must be an object, but found type: {}",
                            type_name(argument)
                        ),
                    ));
                }
                (unknown, _) => {
                    return Err(DocumentError::location(
                        40245,
                        format!("Unrecognized option to $bucketAuto: {unknown}"),
                    ));
                }
            }
        }
        let (Some(value), Some(buckets)) = (value, buckets) else {
            return Err(wrong(40246, "$bucketAuto requires 'groupBy' and 'buckets' to be specified"));
        };
        // Unlike in `$bucket`, an empty output counts as none.
        let fields = Group::parse_output(output.filter(|output| !output.is_empty()), scope)?;
        if fields.iter().any(|(_, accumulator)| accumulator.depends_on_group()) {
            return Err(wrong(4544714, "Can't refer to the group key in $bucketAuto"));
        }
        Ok(Self { value, buckets, granularity, fields })
    }
}

fn parse_buckets(argument: &Bson) -> Result<u32, DocumentError> {
    let number = Number::of(argument)
        .ok_or_else(|| wrong(40241, "The $bucketAuto 'buckets' field must be a numeric value"))?;
    let whole = number.to_integer().and_then(|number| i32::try_from(number).ok()).ok_or_else(|| {
        wrong(40242, "The $bucketAuto 'buckets' field must be representable as a 32-bit integer")
    })?;
    match u32::try_from(whole) {
        Ok(buckets) if buckets > 0 => Ok(buckets),
        _ => Err(wrong(40243, "The $bucketAuto 'buckets' field must be greater than 0")),
    }
}

fn wrong(code: i32, text: &str) -> DocumentError {
    DocumentError::location(code, text)
}

/// [`BucketAuto`] at work.
pub(super) struct Bucketing<H: Host> {
    stage: Arc<BucketAuto>,
    rows: u64,
    state: BucketPhase<H>,
}

enum BucketPhase<H: Host> {
    Taking(Sorter<H>),
    Giving(Box<Giving<H>>),
    /// Between the two, and after the last one.
    Done,
}

/// The remaining buckets.
struct Giving<H: Host> {
    rows: Merge<H>,
    /// Rows per bucket, without those that equal its last one.
    size: u64,
    /// The number of further buckets allowed.
    left: u32,
    /// The upper bound of the previous bucket, if any.
    boundary: Option<Bson>,
}

impl<H: Host> Bucketing<H> {
    pub(super) fn new(stage: Arc<BucketAuto>, context: &Context<H>) -> Self {
        Self { stage, rows: 0, state: BucketPhase::Taking(Sorter::new("$bucketAuto", None, context)) }
    }
}

impl<H: Host> Giving<H> {
    /// The value of the next row.
    fn next_value(&self) -> Result<Option<Bson>, DocumentError> {
        self.rows.peek().map(value_of).transpose()
    }

    fn bucket(
        &mut self,
        stage: &BucketAuto,
        out: &mut Vec<u8>,
        context: &Context<H>,
    ) -> Result<bool, H::Error> {
        let Some(mut last) = self.rows.next_record()? else { return Ok(false) };
        let mut least = value_of(&last)?;
        let mut values = Accumulation::start(&stage.fields, RawValue::Null, &context.variables)?;
        values.take_record(last.document())?;
        self.left -= 1;
        let mut rows = 1;
        // The last bucket takes all remaining rows; the others their share and all rows equal to its last one.
        while (rows < self.size || self.left == 0 || self.rows.peek_key() == Some(last.key()))
            && let Some(next) = self.rows.next_record()?
        {
            context.host.check()?;
            values.take_record(next.document())?;
            last = next;
            rows += 1;
        }
        let mut greatest = value_of(&last)?;
        if let Some(granularity) = &stage.granularity {
            least = match self.boundary.take() {
                Some(boundary) => boundary,
                None => granularity.below(&least)?,
            };
            greatest = granularity.above(&greatest)?;
            while self.next_value()?.is_some_and(|next| compare(&next, &greatest).is_lt())
                && let Some(next) = self.rows.next_record()?
            {
                context.host.check()?;
                values.take_record(next.document())?;
            }
            // No series contains zero. If all values are zero, the bucket ends below the next one.
            if Number::of(&greatest).is_some_and(Number::is_zero)
                && let Some(next) = self.next_value()?
            {
                greatest = granularity.below(&next)?;
            }
            self.boundary = Some(greatest.clone());
        } else if let Some(next) = self.next_value()? {
            greatest = next;
        }
        values.finish(
            &stage.fields,
            RawValue::Document(&encoded(&doc! {"min": least, "max": greatest})?),
            out,
        )?;
        Ok(true)
    }
}

fn value_of(record: &Record) -> Result<Bson, DocumentError> {
    Accumulation::id_of(record.document())?.decode()
}

impl Keying for BucketAuto {
    fn write_keyed(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<usize>, DocumentError> {
        let value = self.value.of_row(row)?.or_null();
        if let Some(granularity) = &self.granularity {
            granularity.check(&value.decode()?)?;
        }
        value.write_key(row.variables().collation(), out)?;
        let key_length = out.len();
        Accumulation::record(&self.fields, value, row, out).map(|()| Some(key_length))
    }
}

impl<H: Host> Sink<H> for Bucketing<H> {
    fn keying(&self) -> Option<Arc<dyn Keying>> {
        Some(self.stage.clone())
    }

    fn push_keyed(&mut self, key: &[u8], record: &[u8], context: &Context<H>) -> Result<(), H::Error> {
        let BucketPhase::Taking(sorter) = &mut self.state else { return Ok(()) };
        self.rows += 1;
        sorter.push(key, record, context)
    }
}

impl<H: Host> Operator<H> for Bucketing<H> {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        if let Some(key_length) = self.stage.write_keyed(&context.row(row), out)? {
            self.push_keyed(&out[..key_length], &out[key_length..], context)?;
        }
        Ok(Flow::Nothing)
    }

    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        Some(self)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let BucketPhase::Taking(sorter) = std::mem::replace(&mut self.state, BucketPhase::Done) {
            let buckets = u64::from(self.stage.buckets);
            // Rounded to the nearest, halves up.
            let size = ((2 * self.rows + buckets) / (2 * buckets)).max(1);
            let giving = Giving { rows: sorter.finish()?, size, left: self.stage.buckets, boundary: None };
            self.state = BucketPhase::Giving(Box::new(giving));
        }
        Ok(())
    }

    fn next(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<bool, H::Error> {
        match &mut self.state {
            BucketPhase::Giving(giving) => giving.bucket(&self.stage, out, context),
            _ => Ok(false),
        }
    }
}
