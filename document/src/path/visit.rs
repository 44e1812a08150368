//! The values that a path reaches, as a filter sees them.
//!
//! As MongoDB's manual and `make compare` show it:
//! - An array in the middle of the path is traversed: the path continues in each document in it; other values that no
//!   index selects are skipped, including nested arrays.
//! - A name that is an index also selects that element of an array, in addition to the field of that name in its
//!   documents.
//! - An array at the end yields each of its elements and then itself; one that was selected by an index yields only
//!   itself.
//! - A path that ends early yields one missing value, for an array once per document in it without the field; an array
//!   without documents yields nothing.

use std::ops::ControlFlow;

use bson::{Bson, Document};

use super::{Component, FieldPath};

/// What a path starts from.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// A document.
    Document(&'a Document),
    /// An array with its indexes as names: `$elemMatch` treats a nested array this way.
    Array(&'a [Bson]),
    /// The value of the first name, whatever it is: used by array filters for an element.
    Named(&'a Bson),
}

impl<'a> Origin<'a> {
    fn field(self, component: &Component) -> Option<&'a Bson> {
        match self {
            Self::Document(document) => document.get(&component.name),
            Self::Array(elements) => elements.get(component.index?),
            Self::Named(value) => Some(value),
        }
    }
}

/// What a path yields for an array at its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FinalArray {
    /// Each of its elements, and then itself.
    Elements,
    /// Itself.
    Whole,
}

/// A value at the end of a path.
#[derive(Clone, Copy)]
pub(crate) struct Reached<'a> {
    /// The value; None if it is missing.
    pub(crate) value: Option<&'a Bson>,
    /// Its index, or that of the element that contains it, in the first array that was traversed rather than indexed.
    pub(crate) position: Option<usize>,
}

/// Calls `seen` with each value that `path` reaches from `origin`, until it breaks. The recursion is at most as deep as
/// the document.
pub(crate) fn visit<'a>(
    origin: Origin<'a>,
    path: &FieldPath,
    end: FinalArray,
    seen: &mut impl FnMut(Reached<'a>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    match path.components().split_first() {
        Some((first, rest)) => in_value(origin.field(first), rest, end, None, seen),
        None => ControlFlow::Continue(()),
    }
}

/// Continues from `value` with the rest of the path, if any.
fn in_value<'a>(
    mut value: Option<&'a Bson>,
    mut path: &[Component],
    end: FinalArray,
    position: Option<usize>,
    seen: &mut impl FnMut(Reached<'a>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    loop {
        match (value, path.split_first()) {
            (Some(Bson::Document(inner)), Some((first, rest))) => {
                value = inner.get(&first.name);
                path = rest;
            }
            (Some(Bson::Array(elements)), Some(_)) => return in_array(elements, path, end, position, seen),
            (_, Some(_)) => return seen(Reached { value: None, position }),
            (Some(Bson::Array(elements)), None) if end == FinalArray::Elements => {
                for (index, element) in elements.iter().enumerate() {
                    seen(Reached { value: Some(element), position: position.or(Some(index)) })?;
                }
                return seen(Reached { value, position });
            }
            (_, None) => return seen(Reached { value, position }),
        }
    }
}

/// Continues in `elements` with the rest of the path, at least one name.
fn in_array<'a>(
    elements: &'a [Bson],
    path: &[Component],
    end: FinalArray,
    position: Option<usize>,
    seen: &mut impl FnMut(Reached<'a>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let Some((first, rest)) = path.split_first() else { return ControlFlow::Continue(()) };
    for (index, element) in elements.iter().enumerate() {
        if let Bson::Document(inner) = element {
            in_value(inner.get(&first.name), rest, end, position.or(Some(index)), seen)?;
        }
        if first.index != Some(index) {
            continue;
        }
        match element {
            _ if rest.is_empty() => seen(Reached { value: Some(element), position })?,
            Bson::Document(_) => in_value(Some(element), rest, end, position, seen)?,
            Bson::Array(inner) => in_array(inner, rest, end, position, seen)?,
            _ => {}
        }
    }
    ControlFlow::Continue(())
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    fn reached(document: &Document, path: &str) -> Vec<Option<Bson>> {
        let mut all = Vec::new();
        let origin = Origin::Document(document);
        let _ = visit(origin, &FieldPath::new(path), FinalArray::Elements, &mut |reached| {
            all.push(reached.value.cloned());
            ControlFlow::Continue(())
        });
        all
    }

    fn values<const N: usize>(values: [Bson; N]) -> Vec<Option<Bson>> {
        values.into_iter().map(Some).collect()
    }

    #[test]
    fn plain_fields() {
        assert_eq!(reached(&doc! {"a": 5}, "a"), values([5.into()]));
        assert_eq!(reached(&doc! {"a": {"b": 5}}, "a.b"), values([5.into()]));
        assert_eq!(reached(&doc! {"a": 5}, "b"), [None]);
        assert_eq!(reached(&doc! {"a": 5}, "a.b"), [None]);
        assert_eq!(reached(&doc! {"a": {}}, "a.b.c"), [None]);
        assert_eq!(reached(&doc! {"": {"": 1}}, "."), values([1.into()]));
    }

    #[test]
    fn arrays_at_the_end() {
        let array: Bson = vec![Bson::from(1), Bson::from(vec![Bson::from(2)])].into();
        let inner: Bson = vec![Bson::from(2)].into();
        assert_eq!(reached(&doc! {"a": array.clone()}, "a"), values([1.into(), inner, array]));
        assert_eq!(reached(&doc! {"a": []}, "a"), values([Bson::Array(vec![])]));
    }

    #[test]
    fn arrays_in_the_middle() {
        let document = doc! {"a": [{"b": 5}, 3, {}, [{"b": 6}], {"b": [9, 11]}, {"b": 7}]};
        let inner: Bson = vec![Bson::from(9), Bson::from(11)].into();
        assert_eq!(
            reached(&document, "a.b"),
            [Some(5.into()), None, Some(9.into()), Some(11.into()), Some(inner), Some(7.into())]
        );
        assert_eq!(reached(&doc! {"a": []}, "a.b"), []);
        assert_eq!(reached(&doc! {"a": [1, 2]}, "a.b"), []);
        assert_eq!(reached(&doc! {"a": [[]]}, "a.b"), []);
    }

    #[test]
    fn indexes() {
        assert_eq!(reached(&doc! {"a": [5, 7, 3]}, "a.1"), values([7.into()]));
        assert_eq!(reached(&doc! {"a": [5, 7, 3]}, "a.3"), []);
        let inner: Bson = vec![Bson::from(2), Bson::from(4)].into();
        assert_eq!(reached(&doc! {"a": [5, [2, 4], 3]}, "a.1"), values([inner]), "the array as a whole only");
        let both = reached(&doc! {"a": [5, {"1": 4}, 3]}, "a.1");
        assert_eq!(both, values([4.into(), doc! {"1": 4}.into()]), "the field and the element");
        assert_eq!(reached(&doc! {"a": [5, {"b": 4}, 3]}, "a.1.b"), [None, Some(4.into())]);
        assert_eq!(reached(&doc! {"a": [[{"b": 1}], 2]}, "a.0.b"), values([1.into()]));
        assert_eq!(reached(&doc! {"a": [[7, 8], 2]}, "a.0.1"), values([8.into()]));
        assert_eq!(reached(&doc! {"a": {"0": 6}}, "a.0"), values([6.into()]));
    }

    #[test]
    fn stops_when_told() {
        let mut count = 0;
        let document = doc! {"a": [1, 2, 3]};
        let origin = Origin::Document(&document);
        let flow = visit(origin, &FieldPath::new("a"), FinalArray::Elements, &mut |_| {
            count += 1;
            ControlFlow::Break(())
        });
        assert_eq!((flow, count), (ControlFlow::Break(()), 1));
    }

    #[test]
    fn a_final_array_as_a_whole() {
        let reached = |document: Document, path: &str| {
            let mut all = Vec::new();
            let origin = Origin::Document(&document);
            let _ = visit(origin, &FieldPath::new(path), FinalArray::Whole, &mut |reached| {
                all.push(reached.value.cloned());
                ControlFlow::Continue(())
            });
            all
        };
        let array: Bson = vec![Bson::from(1), Bson::from(2)].into();
        assert_eq!(reached(doc! {"a": array.clone()}, "a"), values([array.clone()]));
        assert_eq!(reached(doc! {"a": [{"b": array.clone()}, {"b": 3}]}, "a.b"), values([array, 3.into()]));
    }

    #[test]
    fn positions_are_those_of_the_first_array_that_was_not_indexed() {
        for (document, path, expected) in [
            (doc! {"a": 5}, "a", vec![None]),
            (doc! {"a": [5, 6]}, "a", vec![Some(0), Some(1), None]),
            (doc! {"a": [{"b": 1}, {"b": [2, 3]}]}, "a.b", vec![Some(0), Some(1), Some(1), Some(1)]),
            (doc! {"a": [7, 8]}, "a.1", vec![None]),
            (doc! {"a": [0, {"b": [2, 3]}]}, "a.1.b", vec![Some(1), Some(0), Some(1), None]),
            (doc! {"a": {"b": [2]}}, "a.b", vec![Some(0), None]),
        ] {
            let mut all = Vec::new();
            let origin = Origin::Document(&document);
            let _ = visit(origin, &FieldPath::new(path), FinalArray::Elements, &mut |reached| {
                all.push(reached.position);
                ControlFlow::Continue(())
            });
            assert_eq!(all, expected, "{path} in {document}");
        }
    }

    #[test]
    fn other_origins() {
        let array = [Bson::from(4), doc! {"b": 5}.into()];
        let value: Bson = doc! {"b": 6}.into();
        for (origin, path, expected) in [
            (Origin::Array(&array), "0", Some(4)),
            (Origin::Array(&array), "1.b", Some(5)),
            (Origin::Array(&array), "b", None),
            (Origin::Array(&array), "2", None),
            (Origin::Named(&value), "x.b", Some(6)),
            (Origin::Named(&value), "x.c", None),
        ] {
            let mut all = Vec::new();
            let _ = visit(origin, &FieldPath::new(path), FinalArray::Elements, &mut |reached| {
                all.push(reached.value.cloned());
                ControlFlow::Continue(())
            });
            assert_eq!(all, [expected.map(Bson::from)], "{path}");
        }
    }
}
