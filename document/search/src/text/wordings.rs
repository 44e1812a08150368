//! The parts of a query for which other words may stand: synonyms, and the joined form of a word with delimiters.

use crate::analysis::Slot;

/// Neighbouring words of a query, as the wordings that may stand for them. The positions of each wording begin at 0.
pub struct Stretch {
    /// The position of the first word in the query.
    pub position: u32,
    /// How many positions the words take in the query.
    pub width: u32,
    pub wordings: Vec<Vec<Slot>>,
    /// Further wordings for phrases.
    pub shifted: Vec<Shifted>,
}

/// A wording that begins or ends with other numbers of stop words than the words that it replaces, such as "the Netherlands" for "Holland".
#[derive(Clone, PartialEq)]
pub struct Shifted {
    pub wording: Vec<Slot>,
    /// The positions that the gap before the wording gains, and those that the gap after the wording gains.
    pub gaps: [i64; 2],
}

impl Stretch {
    /// Some `words` of a query, which stand for themselves if there are no `wordings`. The wordings of one word share a slot, so that
    /// they don't multiply the wordings of a phrase.
    pub fn new(words: &[Slot], wordings: Vec<Vec<Slot>>) -> Self {
        let (single, mut wordings): (Vec<_>, Vec<_>) =
            wordings.into_iter().partition(|wording| wording.len() == 1);
        let mut terms = Vec::from_iter(single.into_iter().flatten().flat_map(|slot| slot.terms));
        terms.sort_unstable();
        terms.dedup();
        wordings.extend((!terms.is_empty()).then(|| vec![Slot::new(0, terms)]));
        wordings.extend(wordings.is_empty().then(|| from_zero(words.to_vec())));
        let position = words[0].position;
        Self {
            position,
            width: words[words.len() - 1].position + 1 - position,
            wordings,
            shifted: Vec::new(),
        }
    }
}

/// Divides `query` into stretches, so that "wifi" can stand for both parts of "wi-fi". `None` if the query has no such term.
pub fn with_joined_forms(query: &[Slot]) -> Option<Vec<Stretch>> {
    let stretch = |span: Span<'_>| {
        let wordings = span.joined.iter().map(|term| vec![Slot::new(0, vec![(*term).to_owned()])]);
        Stretch::new(span.slots, wordings.chain([from_zero(span.slots.to_vec())]).collect())
    };
    has_joined_forms(query).then(|| spans(query).map(stretch).collect())
}

/// Whether a term of `query` stands for several positions.
pub fn has_joined_forms(query: &[Slot]) -> bool {
    query.iter().any(|slot| !slot.joined.is_empty())
}

/// The positions of a query that one word with delimiters takes, or the single position of another word.
pub struct Span<'q> {
    slots: &'q [Slot],
    /// The terms that stand for all positions of the span, in order. Empty for a word that has no joined form.
    pub joined: Vec<&'q str>,
}

impl Span<'_> {
    /// The slots of the span without its joined terms. Narrower joined terms remain, such as "wifi" in "wi-fi-6".
    pub fn parts(&self) -> Vec<Slot> {
        let mut parts = self.slots.to_vec();
        let is_part = |term: &str| self.joined.binary_search(&term).is_err();
        parts[0].terms.retain(|term| is_part(term));
        parts[0].joined.retain(|(term, _)| is_part(term));
        parts.retain(|slot| !slot.terms.is_empty());
        parts
    }
}

/// Divides a query into spans, each as wide as the widest term at its start.
pub fn spans(mut query: &[Slot]) -> impl Iterator<Item = Span<'_>> {
    std::iter::from_fn(move || {
        let first = query.first()?;
        let width = first.joined.iter().map(|(_, width)| *width).max().unwrap_or(1);
        let slots;
        (slots, query) = query.split_at(query.partition_point(|slot| slot.position < first.position + width));
        let joined = first.joined.iter().filter(|(_, own)| *own == width);
        Some(Span { slots, joined: joined.map(|(term, _)| term.as_str()).collect() })
    })
}

/// Moves `words` so that the first has the position 0.
pub fn from_zero(mut words: Vec<Slot>) -> Vec<Slot> {
    let first = words.first().map_or(0, |word| word.position);
    words.iter_mut().for_each(|word| word.position -= first);
    words
}
