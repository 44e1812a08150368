//! What a stream covers: by the rights of its user, by its filter, and by its token.

use bson::{Document, doc};
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::command::Action;

use super::{Member, collection, from_the_start, request, summarize, token};
use crate::Features;
use crate::{
    SystemKind,
    streams::{Namespaces, Start, StreamRequest, Tail, Watched},
    testing::commands::{create_database, drop_database, put_system},
};

impl Member {
    pub(super) fn record_feature(&mut self) {
        let id = Features::OWN.record_id();
        self.node.run(Action::PutSystemRecord(put_system(SystemKind::Parameter, &id, 0, &[])));
    }
}

#[test]
fn a_stream_over_the_set_shows_exactly_what_its_user_may_watch() {
    let mut member = Member::new();
    member.visible = Namespaces::from_iter([("a", ""), ("b", "c")]);
    let secret = member.node.run(create_database("secret")).database_id;
    let mut stream = member.watch(Watched::Set, Start::Now);
    member.insert(secret, "c", [1]);
    member.node.run(drop_database("secret", secret));
    member.insert(member.a, "d", [2]);
    member.insert(member.b, "d", [3]);
    member.insert(member.b, "c", [4]);
    assert_eq!(summarize(&member.read(&mut stream).unwrap()), "insert 2, insert 4");
    member.node.run(drop_database("b", member.b));
    assert_eq!(summarize(&member.read(&mut stream).unwrap()), "drop, dropDatabase");
}

#[test]
fn a_stream_over_the_set_outlives_the_drop_of_a_database_that_it_filters_out() {
    let mut member = Member::new();
    let mut streams = ["a", "b"].map(|name| {
        let pipeline = vec![doc! {"$match": {"ns.db": name}}];
        member.open(StreamRequest { pipeline, ..request(Watched::Set, Start::Now) }).unwrap()
    });
    member.insert(member.b, "c", [1]);
    member.node.run(drop_database("b", member.b));
    member.insert(member.a, "c", [2]);
    let read = streams.each_mut().map(|stream| member.read(stream).map(|events| summarize(&events)));
    assert_eq!(read, [Ok("insert 2".to_owned()), Err(ErrorCode::ChangeStreamHistoryLost.number())]);
}

#[test]
fn only_a_stream_that_has_the_event_of_a_token_resumes_there() {
    let mut member = Member::new();
    member.insert(member.a, "d", [0]);
    member.record_feature();
    member.insert(member.a, "d", [1]);
    member.insert(member.b, "c", [2]);
    member.insert(member.a, "c", [3]);
    let tokens: Vec<_> = member.events(Watched::Set, from_the_start()).unwrap().iter().map(token).collect();
    let refusals = |member: &Member, watched: Watched| -> Vec<_> {
        let open =
            |token: &Document| member.open(request(watched.clone(), Start::ResumeAfter(token.clone())));
        tokens.iter().map(|token| open(token).err()).collect()
    };
    let refused = Some(ErrorCode::ChangeStreamFatalError.number());
    // The first may be an earlier version's token for the end of a batch.
    assert_eq!(refusals(&member, collection()), [None, refused, refused, None]);
    assert_eq!(refusals(&member, Watched::Database("a".to_owned())), [None, None, refused, None]);
    assert_eq!(refusals(&member, Watched::Set), [None; 4]);
    member.node.run(drop_database("a", member.a));
    assert_eq!(
        summarize(&member.events(collection(), Start::After(tokens[3].clone())).unwrap()),
        "drop, invalidate"
    );
}

#[test]
fn a_batch_that_ends_among_the_events_of_other_collections_has_a_token_that_resumes() {
    let mut member = Member::new();
    member.record_feature();
    let mut stream = member.watch(collection(), Start::Now);
    for id in [1, 2] {
        // No batch has room for both.
        let large = doc! {"_id": id, "pad": "x".repeat(600_000)};
        member.node.run(crate::testing::commands::insert(member.a, "c", &[large]));
        member.insert(member.a, "other", [10 * id, 10 * id + 1]);
    }
    assert_eq!(summarize(&member.batch(&mut stream, 10).unwrap()), "insert 1");
    let end = Document::try_from(stream.resume_token().unwrap()).unwrap();
    assert_eq!(summarize(&member.events(collection(), Start::ResumeAfter(end)).unwrap()), "insert 2");
}
