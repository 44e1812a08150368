//! The table of accumulators.

use super::{
    AccumulatorState, Settings, Sliding,
    choice::Choice,
    count::Count,
    deviation::Deviation,
    end::{First, Last},
    end_many::{FirstMany, LastMany},
    extreme::Extreme,
    flattened::Flattened,
    merged::Merged,
    percentile::Percentile,
    pushed::Pushed,
    ranking::Ranking,
    set::Set,
    sliding::{SlidingExtreme, SlidingPercentile, SlidingRanking, SlidingSet},
    sum::Sum,
};

/// Creates the initial state.
type Start<T> = fn(&Settings) -> Box<T>;

/// An accumulator by its name.
pub(super) struct Definition {
    /// With its dollar sign.
    pub(super) name: &'static str,
    /// The syntax of its argument.
    pub(super) form: Form,
    /// Whether its state can grow much after the first input.
    pub(super) grows: bool,
    /// Its initial state.
    pub(super) start: Start<dyn AccumulatorState>,
    /// The same for a window that rows leave, where [`AccumulatorState::remove`] is not enough.
    pub(super) slide: Option<Start<dyn Sliding>>,
}

impl Definition {
    const fn sliding(self, slide: Start<dyn Sliding>) -> Self {
        Self { slide: Some(slide), ..self }
    }
}

/// The syntax of an accumulator's argument.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// An expression.
    Single,
    /// `{}`.
    Nothing,
    /// `{input, n}`.
    Many,
    /// `{output, sortBy}`.
    Ranked,
    /// `{output, sortBy, n}`.
    RankedMany,
    /// `{input, method}`.
    Median,
    /// `{input, p, method}`.
    Percentile,
}

const fn of(name: &'static str, form: Form, grows: bool, start: Start<dyn AccumulatorState>) -> Definition {
    Definition { name, form, grows, start, slide: None }
}

/// All of them.
pub(super) const DEFINITIONS: &[Definition] = &[
    of("$sum", Form::Single, false, |_| Box::<Sum<false>>::default()),
    of("$avg", Form::Single, false, |_| Box::<Sum<true>>::default()),
    of("$count", Form::Nothing, false, |_| Box::<Count>::default()),
    of("$stdDevPop", Form::Single, false, |_| Box::new(Deviation::of_population())),
    of("$stdDevSamp", Form::Single, false, |_| Box::new(Deviation::of_sample())),
    of("$first", Form::Single, false, |_| Box::<First>::default()),
    of("$last", Form::Single, true, |_| Box::<Last>::default()),
    of("$min", Form::Single, true, |settings| Box::new(Extreme::least(&settings.collation)))
        .sliding(|settings| Box::new(SlidingExtreme::least(&settings.collation))),
    of("$max", Form::Single, true, |settings| Box::new(Extreme::greatest(&settings.collation)))
        .sliding(|settings| Box::new(SlidingExtreme::greatest(&settings.collation))),
    of("$push", Form::Single, true, |_| Box::<Pushed>::default()),
    of("$addToSet", Form::Single, true, |settings| Box::new(Set::new(&settings.collation)))
        .sliding(|settings| Box::new(SlidingSet::new(&settings.collation))),
    of("$concatArrays", Form::Single, true, |_| Box::new(Flattened(Pushed::default()))),
    of("$setUnion", Form::Single, true, |settings| Box::new(Flattened(Set::new(&settings.collation)))),
    of("$mergeObjects", Form::Single, true, |_| Box::<Merged>::default()),
    of("$firstN", Form::Many, true, |settings| Box::new(FirstMany::new(settings.count))),
    of("$lastN", Form::Many, true, |settings| Box::new(LastMany::new(settings.count))),
    of("$minN", Form::Many, true, |settings| Box::new(Ranking::new(Choice::least(settings))))
        .sliding(|settings| Box::new(SlidingRanking::new(Choice::least(settings)))),
    of("$maxN", Form::Many, true, |settings| Box::new(Ranking::new(Choice::greatest(settings))))
        .sliding(|settings| Box::new(SlidingRanking::new(Choice::greatest(settings)))),
    of("$top", Form::Ranked, true, |_| Box::new(Ranking::new(Choice::top())))
        .sliding(|_| Box::new(SlidingRanking::new(Choice::top()))),
    of("$bottom", Form::Ranked, true, |_| Box::new(Ranking::new(Choice::bottom())))
        .sliding(|_| Box::new(SlidingRanking::new(Choice::bottom()))),
    of("$topN", Form::RankedMany, true, |settings| Box::new(Ranking::new(Choice::top_many(settings.count))))
        .sliding(|settings| Box::new(SlidingRanking::new(Choice::top_many(settings.count)))),
    of("$bottomN", Form::RankedMany, true, |settings| {
        Box::new(Ranking::new(Choice::bottom_many(settings.count)))
    })
    .sliding(|settings| Box::new(SlidingRanking::new(Choice::bottom_many(settings.count)))),
    of("$median", Form::Median, true, |_| Box::new(Percentile::new(Vec::new())))
        .sliding(|_| Box::new(SlidingPercentile::new(Vec::new()))),
    of("$percentile", Form::Percentile, true, |settings| {
        Box::new(Percentile::new(settings.percentiles.clone()))
    })
    .sliding(|settings| Box::new(SlidingPercentile::new(settings.percentiles.clone()))),
];

/// The accumulator with this name.
pub(super) fn find(name: &str) -> Option<&'static Definition> {
    DEFINITIONS.iter().find(|definition| definition.name == name)
}
