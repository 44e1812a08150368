//! The activity has only the ids of databases. Pages put the names in while a cluster serves, and store nothing.

use std::collections::BTreeMap;

use crate::model::{Event, Id};

/// By cluster, and by the id of the database.
#[derive(Default)]
pub struct DatabaseNames(pub BTreeMap<Id, BTreeMap<u64, String>>);

impl DatabaseNames {
    /// The cluster whose names an event needs.
    pub fn needed_by(event: &Event) -> Option<Id> {
        let has_ids = event.text.contains('#') || event.author.name.contains('#');
        event.source.as_ref().filter(|_| has_ids).map(|source| source.cluster)
    }

    pub fn fill_event(&self, event: &mut Event) {
        if let Some(cluster) = Self::needed_by(event) {
            self.fill(cluster, &mut event.text);
            self.fill(cluster, &mut event.author.name);
        }
    }

    /// Makes `read@#7` into `read@shop`, and `the database #7` into `the database shop`.
    pub fn fill(&self, cluster: Id, text: &mut String) {
        let mut pieces = text.split('#');
        let mut filled = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (id, rest) =
                piece.split_at(piece.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(piece.len()));
            let number = id.parse::<u64>().ok();
            let name = number.and_then(|number| self.0.get(&cluster)?.get(&number));
            filled = match (filled.strip_suffix('@'), name) {
                (Some(_), Some(name)) => format!("{filled}{name}{rest}"),
                (Some(start), None) if id == "new" => {
                    format!("{start} on a database that did not exist yet{rest}")
                }
                (Some(start), None) if number.is_some() => format!("{start} on the database #{piece}"),
                (None, Some(name)) if filled.ends_with("database ") => format!("{filled}{name}{rest}"),
                _ => format!("{filled}#{piece}"),
            };
        }
        *text = filled;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_become_names_or_words() {
        let cluster = Id([1; 12]);
        let names = DatabaseNames([(cluster, [(7, "shop".to_owned())].into())].into());
        for (stored, shown) in [
            ("roles: read@#7, read@#77.", "roles: read@shop, read on the database #77."),
            ("read@#new", "read on a database that did not exist yet"),
            ("the database #7, the database #8", "the database shop, the database #8"),
            ("user #7 é@#é#", "user #7 é@#é#"),
        ] {
            let mut text = stored.to_owned();
            names.fill(cluster, &mut text);
            assert_eq!(text, shown);
        }
    }
}
