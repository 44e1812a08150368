//! Which version of an object is ours. Pure code.
//!
//! We never write a name twice, and we delete by version. So the first version is ours, and a lock protects only that.

use std::collections::BTreeMap;

use coffer_aws::Version;

/// The first version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Original {
    pub(super) id: String,
    pub(super) size: u64,
    pub(super) tag: String,
    /// What a plain read returns; `None`: nothing.
    shown: Option<Shown>,
}

/// The current version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) id: String,
    size: u64,
    pub(super) tag: String,
}

impl Original {
    /// False if a plain read is known to return its bytes. A copy over itself, as for another storage class, hides nothing.
    pub(super) fn may_be_hidden(&self) -> bool {
        self.shown.as_ref().is_none_or(|shown| {
            shown.id != self.id && (shown.size != self.size || shown.tag != self.tag || self.tag.is_empty())
        })
    }

    /// The version on it if only its bytes can show whether that is a copy. Different ETags don't: under SSE-KMS and
    /// for an upload in parts, they are no hash of the content (`Object`, S3 API Reference).
    pub(super) fn possible_copy(&self) -> Option<&Shown> {
        self.shown.as_ref().filter(|shown| self.may_be_hidden() && shown.size == self.size)
    }
}

/// Originals by their keys.
#[derive(Default)]
pub(super) struct Originals(pub(super) BTreeMap<String, Original>);

impl Originals {
    /// Takes the next entry of a listing, in which the versions of a key go from the newest to the oldest.
    pub(super) fn add(&mut self, version: Version) {
        let Version { key, id, is_latest, content: Some((size, tag)) } = version else { return };
        let shown = match self.0.remove(&key) {
            Some(newer) => newer.shown,
            None => is_latest.then(|| Shown { id: id.clone(), size, tag: tag.clone() }),
        };
        self.0.insert(key, Original { id, size, tag, shown });
    }

    /// Forgets those that can't be hidden, except for the last, which the next page can continue.
    pub(super) fn keep_hidden(&mut self) {
        let last = self.0.pop_last();
        self.0.retain(|_, original| original.may_be_hidden());
        self.0.extend(last);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `tags` from the newest version on; `-` is a delete marker. Returns the original's place, and whether it is hidden.
    fn original(tags: &str) -> Option<(String, bool)> {
        let mut originals = Originals::default();
        for (at, tag) in tags.chars().enumerate() {
            let content = (tag != '-').then(|| (1, tag.to_string()));
            originals.add(Version { key: "k".to_owned(), id: at.to_string(), is_latest: at == 0, content });
            originals.keep_hidden();
        }
        originals.0.remove("k").map(|original| (original.id.clone(), original.may_be_hidden()))
    }

    #[test]
    fn the_first_version_counts_whatever_lies_on_it() {
        for (tags, first, is_hidden) in [
            ("a", 0, false),
            ("-a", 1, true),
            ("ba", 1, true),
            ("-b-a-", 3, true),
            ("a-", 0, false),
            ("a-ba", 3, false),
        ] {
            assert_eq!(original(tags), Some((first.to_string(), is_hidden)), "{tags}");
        }
        assert_eq!(original("--"), None);
    }

    #[test]
    fn tags_that_differ_or_are_missing_decide_nothing() {
        for (new, old, is_compared) in [
            ((1, "b"), (1, "a"), true),
            ((1, ""), (1, ""), true),
            ((1, "a"), (1, "a"), false),
            ((2, "b"), (1, "a"), false),
        ] {
            let mut originals = Originals::default();
            for (id, (size, tag)) in [("new", new), ("old", old)] {
                let content = Some((size, tag.to_owned()));
                originals.add(Version {
                    key: "k".to_owned(),
                    id: id.to_owned(),
                    is_latest: id == "new",
                    content,
                });
            }
            assert_eq!(originals.0["k"].possible_copy().is_some(), is_compared, "{new:?} on {old:?}");
        }
    }
}
