//! `$geoNear`. The store searches; the stage puts what it has measured into fields.

use std::sync::Arc;

use bson::{Bson, Document};

use crate::{
    DocumentError, Expression, Filter, Metadata, RowBytes, Variables,
    geo::Near,
    number::Number,
    path::FieldPath,
    pipeline::{
        Host,
        context::Context,
        operator::{Flow, Operator},
        plain_path::PlainPath,
    },
    raw::{RawValue, Row},
    truth::is_true,
};

pub(in crate::pipeline) struct GeoNear {
    /// These can use the variables of a `$lookup`.
    point: Expression,
    min: Option<Expression>,
    max: Option<Expression>,
    is_spherical: bool,
    key: Option<FieldPath>,
    pub(in crate::pipeline) query: Filter,
    multiplier: f64,
    distance_field: Option<PlainPath>,
    location_field: Option<PlainPath>,
}

impl GeoNear {
    pub(super) fn parse(argument: &Bson, variables: &Arc<Variables>) -> Result<Self, DocumentError> {
        let wrong = |code, message: &str| DocumentError::location(code, format!("$geoNear {message}"));
        let options = argument.as_document().ok_or_else(|| wrong(10065, "takes an object"))?;
        let expression =
            |name| options.get(name).map(|value| Expression::parse(value, variables)).transpose();
        let mut stage = Self {
            point: expression("near")?.ok_or_else(|| wrong(5860400, "requires a 'near' argument"))?,
            min: expression("minDistance")?,
            max: expression("maxDistance")?,
            is_spherical: options.get("spherical").is_some_and(is_true),
            key: None,
            query: Filter::parse_with(&Document::new(), variables.clone())?,
            multiplier: 1.0,
            distance_field: None,
            location_field: None,
        };
        for (name, value) in options {
            match (name.as_str(), value) {
                ("near" | "minDistance" | "maxDistance" | "spherical" | "uniqueDocs", _) => {}
                ("key", Bson::String(path)) => stage.key = Some(FieldPath::parse(path)?),
                ("query", Bson::Document(query)) => {
                    stage.query = Filter::parse_with(query, variables.clone())?
                }
                ("distanceMultiplier", _) => stage.multiplier = distance(name, Some(value))?,
                ("distanceField", Bson::String(path)) => stage.distance_field = Some(PlainPath::parse(path)?),
                ("includeLocs", Bson::String(path)) => stage.location_field = Some(PlainPath::parse(path)?),
                ("distanceField", _) => return Err(wrong(16606, "needs a string as 'distanceField'")),
                ("includeLocs", _) => return Err(wrong(16607, "needs a string as 'includeLocs'")),
                ("key" | "query", _) => {
                    return Err(wrong(14, "needs a string as 'key', and an object as 'query'"));
                }
                ("num", _) => return Err(wrong(50857, "has no 'num': use a $limit stage")),
                ("limit", _) => return Err(wrong(50858, "has no 'limit': use a $limit stage")),
                _ => return Err(wrong(2, &format!("has no argument '{name}'"))),
            }
        }
        Ok(stage)
    }

    /// What it reads of its rows.
    pub(in crate::pipeline) fn metadata(&self) -> Metadata {
        if self.location_field.is_some() { Metadata::DISTANCE | Metadata::POINT } else { Metadata::DISTANCE }
    }

    /// The condition for the store, besides its query.
    pub(in crate::pipeline) fn search(&self, variables: &Arc<Variables>) -> Result<Filter, DocumentError> {
        let value = |expression: &Expression| expression.evaluate(&Document::new(), variables);
        let Some(point @ (Bson::Document(_) | Bson::Array(_))) = value(&self.point)? else {
            return Err(DocumentError::location(
                5860401,
                "'near' of $geoNear must be a GeoJSON point or a pair",
            ));
        };
        let mut near = Near::around(&point, self.is_spherical, self.key.clone())?;
        for (name, given, bound) in
            [("minDistance", &self.min, &mut near.min), ("maxDistance", &self.max, &mut near.max)]
        {
            if let Some(given) = given {
                *bound = distance(name, value(given)?.as_ref())?;
            }
        }
        Ok(Filter::of_near(near, variables))
    }

    /// Writes `row` with its distance and its location.
    fn write(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Flow, DocumentError> {
        if let (Some(field), RawValue::Double(distance)) =
            (&self.distance_field, row.metadata(Metadata::DISTANCE)?)
        {
            field.add(row.bytes(), RawValue::Double(distance * self.multiplier), out)?;
        }
        let location = row.metadata(Metadata::POINT)?;
        if let Some(field) = self.location_field.as_ref().filter(|_| !location.is_missing()) {
            let measured = std::mem::take(out);
            field.add(if measured.is_empty() { row.bytes() } else { &measured }, location, out)?;
        }
        Ok(if out.is_empty() { Flow::Same } else { Flow::Written })
    }
}

fn distance(name: &str, value: Option<&Bson>) -> Result<f64, DocumentError> {
    match value.and_then(Number::of).map(Number::to_double) {
        Some(distance) if distance >= 0.0 => Ok(distance),
        Some(_) => Err(DocumentError::bad_value(format!("{name} must be nonnegative"))),
        None => Err(DocumentError::type_mismatch(format!("{name} must be a number"))),
    }
}

impl<H: Host> Operator<H> for Arc<GeoNear> {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        Ok(self.write(&context.row(row), out)?)
    }
}
