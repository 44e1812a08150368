//! How older versions have evaluated writes.
//!
//! Their logs and backups contain commands, which each member evaluates with the result that it had then. So a command's feature
//! version selects its [`Rules`], which [`crate::Variables`] pass on. Reads, and all writes that a leader evaluates, use the newest:
//! fixing an answer adds a switch here for the logged commands, and needs no version.
//!
//! Invariant: the content of indexes doesn't depend on rules. Keys, and the filters of partial indexes, are written once and read forever.

/// The levels that programs before version 12 can decode.
pub(crate) const EARLIER_NESTING: usize = 100;

/// The rules of a feature version. Code asks for one of their switches, never for the version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rules {
    /// Those of version 4 and earlier.
    Feature4,
    /// Those of version 5.
    Feature5,
    /// Those of versions 6 to 9.
    Feature6,
    /// Those of versions 10 and 11.
    Feature10,
    /// Those of versions 12 to 14.
    Feature12,
    /// Those since version 15.
    #[default]
    Feature15,
}

macro_rules! switches {
    ($(before $fixed_in:ident { $($(#[$doc:meta])* $switch:ident,)+ })+) => {
        impl Rules {
            $($(
                $(#[$doc])*
                pub(crate) fn $switch(self) -> bool {
                    (self as u8) < Self::$fixed_in as u8
                }
            )+)+
        }
    };
}

switches! {
    before Feature5 {
        /// A sum of decimals is rounded after each number.
        rounds_each_decimal_sum,
        /// `$sortArray` sorts by the least or greatest element of a field that is an array.
        sorts_arrays_by_extremes,
        /// A text whose number is too small for its type converts to zero instead of failing.
        converts_underflow_to_zero,
        /// `$indexOfCP` finds only what ends before its end index.
        finds_text_only_within_end,
        /// Of several conditions that traverse arrays, the last one written gives `$`.
        matches_in_written_order,
        /// `$addFields` needs a field.
        refuses_empty_added_fields,
        /// A positional projection searches the updated document, not the one that was found.
        projects_position_after_update,
        /// `$rename` may move a field into `_id` if that keeps its value.
        renames_into_id,
        /// An update can't store a name that starts with a dollar sign.
        refuses_dollar_names,
    }
    before Feature6 {
        /// A computed time that occurs twice is the first, whatever the offset of its start.
        forgets_offset_of_moved_dates,
        /// A `startOfWeek` of null makes no constant of `$dateDiff` and `$dateTrunc`.
        ignores_null_start_of_week,
        /// A condition of `$pull` must keep a path, which `{$all: []}` does not.
        needs_path_in_pull,
        /// A `$pull` may start with `$not`.
        pulls_by_not,
        /// An index doesn't keep its option `background`.
        drops_background_option,
        /// A sum of doubles loses its compensation, and converts to a decimal by 34 digits.
        drops_rest_of_sums,
        /// A search by a pattern costs what an automaton would, and long literals have no shortcut.
        charges_patterns_as_automata,
        /// An array that a sort selects by its position counts by its elements.
        sorts_by_elements_at_position,
        /// `$inc` and `$mul` replace a number by an equal one with another sign or other digits.
        rewrites_equal_numbers,
        /// An update that computes the same document anew doesn't count as a modification.
        ignores_rewritten_values,
    }
    before Feature10 {
        /// There are no text, geospatial, wildcard or clustered indexes, nor their operators and `$meta`.
        lacks_searches,
        /// `$sigmoid`, `$toArray`, `$toObject`, `$toHashedIndexKey` and the conversions of documents and arrays are unknown.
        lacks_conversions,
    }
    before Feature12 {
        /// Documents have at most [`EARLIER_NESTING`] levels, and no DBRef in their `_id`.
        stores_less,
        /// An upsert of a replacement fails if its filter has two values for a field besides `_id`.
        infers_unused_fields,
        /// An upsert takes no field from an `$or` whose other branches can't match, or are the same.
        counts_void_branches,
        /// The filter of a partial index has no `$all`, no area, and no regular expression.
        lacks_partial_operators,
        /// String operators take all digits of a double, and truncate a decimal position.
        coerces_numbers_exactly,
        /// An update adds the field `1` before `01` and `-1`.
        adds_numbers_first,
        /// The text of a date has no line breaks.
        refuses_lines_in_dates,
        /// `CURRENT` in the `let` of a command has no effect.
        ignores_given_current,
        /// A write tests an `$expr` before the conditions that are written after it.
        tests_expressions_where_written,
    }
    before Feature15 {
        /// A condition that a symbol satisfies can use a partial index that has only strings, and then misses the symbols.
        overlooks_symbols,
    }
}

impl Rules {
    /// All of them, in ascending order.
    pub const ALL: [Self; 6] =
        [Self::Feature4, Self::Feature5, Self::Feature6, Self::Feature10, Self::Feature12, Self::Feature15];

    /// The rules for an entry's feature version.
    pub fn of_feature(feature: u32) -> Self {
        match feature {
            ..5 => Self::Feature4,
            5 => Self::Feature5,
            6..10 => Self::Feature6,
            10..12 => Self::Feature10,
            12..15 => Self::Feature12,
            15.. => Self::Feature15,
        }
    }

    /// The [version of the keys](crate::INDEX_KEY_VERSION) for new indexes.
    pub fn key_version(self) -> u32 {
        if (self as u8) < Self::Feature12 as u8 { 1 } else { 2 }
    }

    /// The version of the collation data for new indexes, and for commands that specify a collation.
    pub fn collation_version(self) -> u32 {
        match self {
            Self::Feature4
            | Self::Feature5
            | Self::Feature6
            | Self::Feature10
            | Self::Feature12
            | Self::Feature15 => 1,
        }
    }
}
