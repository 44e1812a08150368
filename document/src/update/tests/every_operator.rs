//! The results of every operator with the same arguments, on a number, on an array, and on a missing field.

use bson::{Bson, DateTime, bson, doc};

use super::{NOW, check_all};
use crate::update::arguments::OPERATORS;

/// The new value of the field, undefined if it is missing, or an error code.
type Outcome = Result<Bson, i32>;

fn arguments() -> [Bson; 6] {
    [bson!(null), bson!("x"), bson!(true), bson!(1), bson!([1]), bson!({"x": 1})]
}

/// The results of `operator` for all arguments, if the field is 5, `[1]`, or missing.
fn outcomes(operator: &str) -> [[Outcome; 6]; 3] {
    let fields = [bson!(5), bson!([1]), Bson::Undefined];
    let each = |outcome: &dyn Fn(&Bson, Bson) -> Outcome| {
        fields.clone().map(|field| arguments().map(|argument| outcome(&field, argument)))
    };
    // An error for all arguments except the one at an index.
    let only = |index: usize, code: i32, there: [Outcome; 3]| {
        there.map(|there| std::array::from_fn(|place| if place == index { there.clone() } else { Err(code) }))
    };
    let gone = || Ok(Bson::Undefined);
    let array = |elements: Bson| Ok(elements);
    match operator {
        "$set" => each(&|_, argument| Ok(argument)),
        "$unset" => each(&|_, _| Ok(Bson::Undefined)),
        "$setOnInsert" => each(&|field, _| Ok(field.clone())),
        "$inc" => only(3, 14, [Ok(6.into()), Err(14), Ok(1.into())]),
        "$mul" => only(3, 14, [Ok(5.into()), Err(14), Ok(0.into())]),
        // Numbers sort before strings, documents, arrays and booleans, in this order.
        "$min" => [
            [bson!(null), bson!(5), bson!(5), bson!(1), bson!(5), bson!(5)].map(Ok),
            [bson!(null), bson!("x"), bson!([1]), bson!(1), bson!([1]), bson!({"x": 1})].map(Ok),
            arguments().map(Ok),
        ],
        "$max" => [
            [bson!(5), bson!("x"), bson!(true), bson!(5), bson!([1]), bson!({"x": 1})].map(Ok),
            [bson!([1]), bson!([1]), bson!(true), bson!([1]), bson!([1]), bson!([1])].map(Ok),
            arguments().map(Ok),
        ],
        "$rename" => only(1, 2, [gone(), gone(), gone()]),
        "$currentDate" => {
            let now = || Ok(DateTime::from_millis(NOW).into());
            only(2, 2, [now(), now(), now()])
        }
        "$push" => each(&|field, argument| match field {
            Bson::Int32(_) => Err(2),
            Bson::Undefined => array(bson!([argument])),
            _ => array(bson!([1, argument])),
        }),
        "$addToSet" => each(&|field, argument| match field {
            Bson::Int32(_) => Err(2),
            Bson::Array(_) if argument == bson!(1) => array(bson!([1])),
            Bson::Undefined => array(bson!([argument])),
            _ => array(bson!([1, argument])),
        }),
        "$pop" => only(3, 9, [Err(14), array(bson!([])), gone()]),
        "$pull" => each(&|field, argument| match field {
            Bson::Int32(_) => Err(2),
            Bson::Array(_) if argument == bson!(1) => array(bson!([])),
            field => Ok(field.clone()),
        }),
        "$pullAll" => only(4, 2, [Err(2), array(bson!([])), gone()]),
        "$bit" => each(&|_, _| Err(2)),
        _ => panic!(
            "{operator} needs its outcomes here, and cases of its own in one of the tables beside this one"
        ),
    }
}

#[test]
fn every_operator_has_its_answers_to_any_argument() {
    for operator in OPERATORS {
        let fields = [Some(bson!(5)), Some(bson!([1])), None];
        for (field, outcomes) in fields.into_iter().zip(outcomes(operator)) {
            for (argument, outcome) in arguments().into_iter().zip(outcomes) {
                let document = |value: Option<Bson>| {
                    let mut document = doc! {"_id": 1};
                    document.extend(value.map(|value| ("a".to_owned(), value)));
                    document
                };
                let expected = outcome.map(|value| {
                    let mut expected = document(Some(value).filter(|value| *value != Bson::Undefined));
                    if *operator == "$rename"
                        && let Some(value) = &field
                    {
                        expected.insert("x", value.clone());
                    }
                    expected
                });
                check_all([(document(field.clone()), doc! {*operator: {"a": argument}}, expected)]);
            }
        }
    }
}
