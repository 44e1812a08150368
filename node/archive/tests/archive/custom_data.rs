//! The objects with users' `customData`.

use bytes::Bytes;
use coffer_proto::internal::v1::DetachedCustomData;
use coffer_testkit::search::contains;
use coffer_testkit::seeds;

use crate::set::{MARKER, Set};

#[test]
fn a_deleted_or_damaged_object_costs_only_its_own_user_the_data() {
    let set = Set::with_backups(seeds::seed());
    let place = set.chain.place();
    // Two versions for each of 20 users, which is more than are stored at once.
    let version = |revision: u64| DetachedCustomData {
        user_tag: revision / 2,
        revision,
        data: format!("{MARKER} {revision}").into(),
    };
    let mut versions = Vec::from_iter((0..40).map(version));
    set.chain.complete_custom_data(versions.clone()).unwrap();
    let wanted = Vec::from_iter(versions.iter().map(|one| DetachedCustomData { data: Bytes::new(), ..*one }));
    assert_eq!(set.chain.read_custom_data(wanted.clone()).unwrap(), versions);

    place.delete_custom_data(&place.custom_data_of(&[(1, u64::MAX)].into()).unwrap()).unwrap();
    let object = |revision: u64| place.name(format_args!("users/{:016x}-{revision:016x}", revision / 2));
    let of_another_user = place.store.require(&object(39)).unwrap();
    assert!(!contains(&of_another_user, MARKER.as_bytes()));
    place.store.delete(&object(0)).unwrap();
    place.store.put(&object(0), of_another_user, None).unwrap();
    for revision in [0, 2, 3] {
        versions[revision].data.clear();
    }
    assert_eq!(set.chain.read_custom_data(wanted).unwrap(), versions);
    assert_eq!(set.problems().len(), 1);
}
