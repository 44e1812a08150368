//! The statements of a transaction on lists, in Elle's format "list-append".

use crate::history::Value;

/// One statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Statement<'a> {
    /// `[:append key element]`.
    Append { key: &'a Value, element: &'a Value },
    /// `[:r key [element …]]`; without elements in an invocation, and if the document is corrupted.
    Read { key: &'a Value, elements: Option<&'a [Value]> },
}

impl<'a> Statement<'a> {
    /// The statements in the value of an event; `None` if it is something else.
    pub(super) fn all(value: &'a Value) -> Option<Vec<Self>> {
        value.as_list()?.iter().map(Self::parse).collect()
    }

    fn parse(value: &'a Value) -> Option<Self> {
        let [Value::Keyword(word), key, value] = value.as_list()? else { return None };
        match word.as_str() {
            "append" => Some(Self::Append { key, element: value }),
            "r" => Some(Self::Read { key, elements: value.as_list() }),
            _ => None,
        }
    }

    /// The statement as it was invoked.
    pub(super) fn without_result(self) -> Self {
        match self {
            Self::Read { key, .. } => Self::Read { key, elements: None },
            append => append,
        }
    }
}
