//! `min`, `max` and `returnKey`.

use bson::{Bson, Document, bson, doc};

use super::store::Store;
use crate::{DocumentError, Filter, Hint, PlanRequest, plan};

/// The keys of the matches.
fn keys(filter: &Document, hint: Option<&str>, min: Document, max: Document) -> Result<Bson, DocumentError> {
    let mut store = Store::new([doc! {"key": {"a": 1, "b": -1}, "name": "ab"}]);
    for (id, a, b) in [(1, bson!(1), 1), (2, bson!(1), 2), (3, bson!([2, 3, 9]), 0)] {
        store.insert(doc! {"_id": id, "a": a, "b": b})?;
    }
    let hint = Hint::with_range(hint.map(|name| Hint::Name(name.to_owned())), min, max)?;
    let filter = Filter::parse(filter)?;
    let candidates = store.candidates();
    let plan = plan(&PlanRequest { hint: hint.as_ref(), ..PlanRequest::new(&filter, 3) }, &candidates)?;
    plan.matches(&store, &filter, &candidates)
        .map(|found| plan.returned_key(&found?.document, &candidates))
        .collect()
}

#[test]
fn bounds_apply_to_whole_keys_in_the_order_of_the_index() {
    let ab = |a: i32, b: i32| doc! {"a": a, "b": b};
    let none = Document::new;
    for (filter, hint, min, max, expected) in [
        (none(), Some("ab"), ab(1, 1), none(), Ok(bson!([ab(1, 1), ab(2, 0)]))),
        (none(), Some("ab"), none(), ab(1, 1), Ok(bson!([ab(1, 2)]))),
        (doc! {"a": 9}, Some("ab"), ab(3, 0), ab(4, 0), Ok(bson!([ab(3, 0)]))),
        (none(), Some("_id_"), doc! {"_id": 2}, doc! {"_id": 3}, Ok(bson!([{"_id": 2}]))),
        (doc! {"b": 0}, None, none(), none(), Ok(bson!([{}]))),
        (none(), None, ab(1, 1), none(), Err(51173)),
        (none(), Some("ab"), doc! {"a": 1}, none(), Err(51174)),
        (none(), Some("ab"), ab(1, 1), ab(1, 2), Err(51175)),
        (none(), Some("ab"), ab(1, 1), doc! {"a": 2}, Err(51176)),
    ] {
        assert_eq!(keys(&filter, hint, min, max).map_err(|error| error.code), expected);
    }
}
