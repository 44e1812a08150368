//! The arguments and results of operations, as far as checkers need them.

/// A value of an operation, representable in EDN.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Value {
    /// `nil`: missing, or unknown yet.
    Nil,
    /// `true`, `false`.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// A text.
    Text(String),
    /// `:word`.
    Keyword(String),
    /// `[…]`.
    List(Vec<Value>),
    /// `{…}`, sorted by key.
    Map(Vec<(Value, Value)>),
}

impl Value {
    /// A keyword.
    pub fn keyword(word: &str) -> Self {
        Self::Keyword(word.to_owned())
    }

    /// A list.
    pub fn list(items: impl IntoIterator<Item = Value>) -> Self {
        Self::List(items.into_iter().collect())
    }

    /// A list of numbers.
    pub fn ints(numbers: impl IntoIterator<Item = i64>) -> Self {
        Self::list(numbers.into_iter().map(Self::Int))
    }

    /// A map; the last of several entries with the same key counts.
    pub fn map(entries: impl IntoIterator<Item = (Value, Value)>) -> Self {
        let sorted: std::collections::BTreeMap<_, _> = entries.into_iter().collect();
        Self::Map(sorted.into_iter().collect())
    }

    /// The number, if it is one.
    pub fn as_int(&self) -> Option<i64> {
        if let Self::Int(number) = self { Some(*number) } else { None }
    }

    /// The items, if it is a list of `N` numbers.
    pub fn as_ints<const N: usize>(&self) -> Option<[i64; N]> {
        let numbers: Option<Vec<i64>> = self.as_list()?.iter().map(Self::as_int).collect();
        numbers?.try_into().ok()
    }

    /// The items, if it is a list.
    pub fn as_list(&self) -> Option<&[Value]> {
        if let Self::List(items) = self { Some(items) } else { None }
    }
}
