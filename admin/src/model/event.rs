//! Who changed what.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Id, Moment};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    pub id: Id,
    pub created: Moment,
    /// One of Atlas's event types: typed clients reject a whole page over an unknown one.
    pub kind: String,
    pub project: Option<Id>,
    pub author: Author,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Author {
    pub name: String,
    /// `None` on the command line.
    pub address: Option<IpAddr>,
}

impl Event {
    pub const KEY_UPDATED: &str = "ENCRYPTION_AT_REST_CONFIGURATION_UPDATED";

    pub fn new(author: &Author, project: Option<Id>, kind: &str, text: String) -> Self {
        Self {
            id: Id::generate(),
            created: Moment::now(),
            kind: kind.to_owned(),
            project,
            author: author.clone(),
            text,
        }
    }
}
