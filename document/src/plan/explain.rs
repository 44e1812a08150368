//! Formats a plan like MongoDB's `explain`.

use bson::{Bson, Document, doc};

use super::{
    Direction, Edge, IndexCandidate, Intervals, Plan, PlanRequest, Source, planned::Bounds, ranked::Ranking,
};
use crate::{
    Collation, IndexSpec,
    compare::TypeClass,
    geo::Surface,
    index::{IndexKind, multikey},
    key_encoding::KeyReader,
};

/// Limit on the intervals shown per field.
const MAX_INTERVALS: usize = 1000;

impl Plan {
    /// The tree of stages, as in `queryPlanner.winningPlan`. `request` and `candidates` are those of the plan, `filter`
    /// and `projection` the documents that the caller sent. The bounds contain values of the filter.
    pub fn explain(
        &self,
        request: &PlanRequest<'_>,
        candidates: &[IndexCandidate<'_>],
        filter: &Document,
        projection: &Document,
    ) -> Document {
        let mut stages: Vec<Document> =
            self.bounds.iter().map(|bounds| self.scan_stage(bounds, candidates, filter)).collect();
        let mut tree = match (stages.len(), self.merged && self.ranking.is_none()) {
            (0, _) => return doc! {"stage": "EOF"},
            (1, false) => stages.remove(0),
            (_, true) => {
                doc! {"stage": "SORT_MERGE", "sortPattern": sort_pattern(request), "inputStages": stages}
            }
            (_, false) => doc! {"stage": "OR", "inputStages": stages},
        };
        let reads_index = self.bounds.iter().any(|bounds| !self.reads_documents(bounds));
        if reads_index && !self.covered {
            let mut fetch = doc! {"stage": "FETCH"};
            self.add_filter(&mut fetch, filter);
            fetch.insert("inputStage", tree);
            tree = fetch;
        }
        if let (Some((ranking, _)), Source::Index(index)) = (&self.ranking, self.bounds[0].source) {
            let spec = candidates[index].spec;
            let stage = match (ranking, spec.kind()) {
                (Ranking::Scores(_), _) => "TEXT_MATCH",
                (_, IndexKind::Geo(Surface::Sphere)) => "GEO_NEAR_2DSPHERE",
                _ => "GEO_NEAR_2D",
            };
            tree = doc! {"stage": stage, "keyPattern": spec.key_pattern(), "indexName": spec.name(), "inputStage": tree};
        }
        if self.sorts {
            let mut sort = doc! {"stage": "SORT", "sortPattern": sort_pattern(request)};
            if let Some(limit) = request.limit {
                sort.insert("limitAmount", i64::try_from(limit).unwrap_or(i64::MAX));
            }
            sort.extend(doc! {"type": "simple", "inputStage": tree});
            tree = sort;
        }
        if !projection.is_empty() {
            let is_simple = projection.iter().all(|(name, value)| {
                !name.contains('.') && !matches!(value, Bson::Document(_) | Bson::String(_))
            });
            let stage = match (self.covered, is_simple) {
                (true, _) => "PROJECTION_COVERED",
                (false, true) => "PROJECTION_SIMPLE",
                (false, false) => "PROJECTION_DEFAULT",
            };
            tree = doc! {"stage": stage, "transformBy": projection.clone(), "inputStage": tree};
        }
        tree
    }

    /// Whether the scan returns documents: all of them, or one by its `_id`. A range of `_id` is shown as an index
    /// scan, as in MongoDB.
    fn reads_documents(&self, bounds: &Bounds) -> bool {
        bounds.source == Source::Collection && !self.ranged && (bounds.fields.is_empty() || self.is_by_id())
    }

    fn is_by_id(&self) -> bool {
        matches!(self.bounds.as_slice(), [Bounds { source: Source::Collection, fields, .. }]
            if fields.first().and_then(|keys| keys.points()).is_some_and(|points| points.len() == 1))
    }

    fn add_filter(&self, stage: &mut Document, filter: &Document) {
        if self.filters && !filter.is_empty() {
            stage.insert("filter", filter.clone());
        }
    }

    fn scan_stage(&self, bounds: &Bounds, candidates: &[IndexCandidate<'_>], filter: &Document) -> Document {
        if self.reads_documents(bounds) {
            let mut stage = if self.is_by_id() {
                doc! {"stage": "IDHACK"}
            } else {
                doc! {"stage": "COLLSCAN", "direction": bounds.direction.name()}
            };
            self.add_filter(&mut stage, filter);
            return stage;
        }
        let (spec, bits) = match bounds.source {
            Source::Index(place) => (candidates[place].spec, bounds.multikey),
            Source::Collection => (IndexSpec::shared_id_index(), 0),
        };
        let mut multikey_paths = Document::new();
        let mut index_bounds = Document::new();
        for (position, field) in spec.fields().iter().enumerate() {
            let path = field.path.text();
            let arrays =
                if multikey::has_array(bits, position) { vec![Bson::from(path)] } else { Vec::new() };
            multikey_paths.insert(path, arrays);
            let reversed = field.is_descending() != (bounds.direction == Direction::Backward);
            let full = Intervals::full();
            let keys = bounds.fields.get(position).unwrap_or(&full);
            if !self.ranged {
                index_bounds.insert(path, intervals(keys, reversed, spec.collation()));
            }
        }
        let mut stage = doc! {"stage": if self.passes_groups() { "DISTINCT_SCAN" } else { "IXSCAN" }};
        if self.covered {
            self.add_filter(&mut stage, filter);
        }
        stage.extend(doc! {
            "keyPattern": spec.key_pattern().clone(),
            "indexName": spec.name(),
            "isMultiKey": bits != 0,
            "multiKeyPaths": multikey_paths,
            "isUnique": spec.is_unique(),
            "isSparse": spec.is_sparse(),
            "isPartial": spec.is_partial(),
            "indexVersion": 2,
            "direction": bounds.direction.name(),
            "indexBounds": index_bounds,
        });
        if !spec.collation().is_simple() {
            stage.insert("collation", spec.collation().to_document());
        }
        stage
    }
}

fn sort_pattern(request: &PlanRequest<'_>) -> Document {
    request.sort.map(crate::Sort::to_document).unwrap_or_default()
}

/// The keys of a field in the order of the scan.
fn intervals(keys: &Intervals, reversed: bool, collation: &Collation) -> Vec<Bson> {
    let text = |(lower, upper): &(Edge, Edge)| {
        let (lower, starts_with) = edge_text(lower, true, collation);
        let (upper, ends_with) = edge_text(upper, false, collation);
        let open = |bound, includes: bool| match (bound, includes) {
            ("(", true) => "[",
            (")", true) => "]",
            (bound, _) => bound,
        };
        Bson::String(match reversed {
            false => format!("{}{lower}, {upper}{}", open("(", starts_with), open(")", ends_with)),
            true => format!("{}{upper}, {lower}{}", open("(", ends_with), open(")", starts_with)),
        })
    };
    let mut shown: Vec<Bson> = match reversed {
        false => keys.iter().take(MAX_INTERVALS).map(text).collect(),
        true => keys.iter().rev().take(MAX_INTERVALS).map(text).collect(),
    };
    if keys.len() > MAX_INTERVALS {
        shown.push(Bson::String(format!("and {} more", keys.len() - MAX_INTERVALS)));
    }
    shown
}

/// The value at an edge, and whether it is included.
fn edge_text(edge: &Edge, is_lower: bool, collation: &Collation) -> (String, bool) {
    let (key, after) = edge.parts();
    if let [byte] = key {
        // The start of a class, which is also the end of the previous one.
        return match TypeClass::from_tag(if is_lower { *byte } else { byte - 1 }) {
            Some(class) => (least_or_greatest(class, is_lower).to_owned(), true),
            None => {
                let next = TypeClass::ALL.into_iter().find(|class| class.tag() >= *byte);
                (least_or_greatest(next.unwrap_or(TypeClass::MaxKey), true).to_owned(), is_lower)
            }
        };
    }
    let value = KeyReader::new(key).with_collation(collation).read(false).unwrap_or(Bson::Undefined);
    (value_text(&value), is_lower != after)
}

/// The start or the end of a class.
fn least_or_greatest(class: TypeClass, least: bool) -> &'static str {
    match (class, least) {
        (TypeClass::MinKey, _) => "MinKey",
        (TypeClass::Undefined, _) => "undefined",
        (TypeClass::Null, _) => "null",
        (TypeClass::Number, true) => "nan",
        (TypeClass::Number, false) => "inf",
        (TypeClass::String, true) => "\"\"",
        (TypeClass::String, false) | (TypeClass::Document, true) => "{}",
        (TypeClass::Document, false) | (TypeClass::Array, true) => "[]",
        (TypeClass::Array, false) | (TypeClass::Binary, true) => "BinData(0, )",
        (TypeClass::ObjectId, true) => "ObjectId('000000000000000000000000')",
        (TypeClass::Binary, false) => "ObjectId('000000000000000000000000')",
        (TypeClass::ObjectId, false) => "ObjectId('ffffffffffffffffffffffff')",
        (TypeClass::Boolean, true) => "false",
        (TypeClass::Boolean, false) => "true",
        (TypeClass::DateTime, true) => "new Date(-9223372036854775808)",
        (TypeClass::DateTime, false) => "new Date(9223372036854775807)",
        (TypeClass::Timestamp, true) => "Timestamp(0, 0)",
        (TypeClass::Timestamp, false) => "Timestamp(4294967295, 4294967295)",
        (TypeClass::RegularExpression, true) => "//",
        (TypeClass::RegularExpression, false) | (TypeClass::DbPointer, true) => {
            "DBRef(\"\", 000000000000000000000000)"
        }
        (TypeClass::DbPointer, false) | (TypeClass::JavaScriptCode, true) => "Code(\"\")",
        (TypeClass::JavaScriptCode, false) | (TypeClass::JavaScriptCodeWithScope, true) => {
            "CodeWScope(\"\", {})"
        }
        (TypeClass::JavaScriptCodeWithScope, false) | (TypeClass::MaxKey, _) => "MaxKey",
    }
}

fn value_text(value: &Bson) -> String {
    match value {
        Bson::MinKey => "MinKey".to_owned(),
        Bson::MaxKey => "MaxKey".to_owned(),
        Bson::Undefined => "undefined".to_owned(),
        Bson::DateTime(date) => format!("new Date({})", date.timestamp_millis()),
        Bson::ObjectId(id) => format!("ObjectId('{id}')"),
        other => other.to_string(),
    }
}
