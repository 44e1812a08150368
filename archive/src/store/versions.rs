//! Which version of an object is ours. Pure code.
//!
//! We never write a name twice, and we delete by version. So the first version is ours, and a lock protects only that.

use std::collections::BTreeMap;

use coffer_keyring::kms::aws::Version;

/// The first version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Original {
    pub(super) id: String,
    pub(super) size: u64,
    tag: String,
    /// The tag of what a plain read returns; `None`: nothing.
    shown: Option<String>,
}

impl Original {
    /// A copy over itself, as for another storage class, hides nothing.
    pub(super) fn is_hidden(&self) -> bool {
        self.shown.as_ref() != Some(&self.tag)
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
            None => is_latest.then(|| tag.clone()),
        };
        self.0.insert(key, Original { id, size, tag, shown });
    }

    /// Forgets those that are not hidden, except for the last, which the next page can continue.
    pub(super) fn keep_hidden(&mut self) {
        let last = self.0.pop_last();
        self.0.retain(|_, original| original.is_hidden());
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
        originals.0.remove("k").map(|original| (original.id.clone(), original.is_hidden()))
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
}
