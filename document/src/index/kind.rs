//! The kinds of indexes: their key patterns and their own options.

use std::sync::Arc;

use bson::{Bson, Document, doc};

use super::{
    WILDCARD,
    field::{FieldKind, IndexField},
    parse::{parse_field, parse_order, parse_path},
    wildcard::Wildcard,
};
use crate::{DocumentError, geo::Surface, number::Number, path::FieldPath, text::TextFields};

/// The options of some kinds. As in MongoDB, other kinds keep most of them without effect.
pub(super) const OPTIONS: [&str; 11] = [
    "weights",
    "default_language",
    "language_override",
    "textIndexVersion",
    "wildcardProjection",
    "bits",
    "min",
    "max",
    "coarsestIndexedLevel",
    "finestIndexedLevel",
    "2dsphereIndexVersion",
];

#[derive(Clone)]
pub(crate) enum IndexKind {
    /// Its keys are values of fields, or their hashes.
    Plain,
    /// With the fields after the text, which are no part of keys: the entries of a term stay in the order of their records.
    Text(Arc<TextFields>, Vec<IndexField>),
    Geo(Surface),
    Wildcard(Arc<Wildcard>),
}

/// What a key pattern and the options of its kind define.
pub(super) struct Keys {
    pub(super) kind: IndexKind,
    pub(super) fields: Vec<IndexField>,
    /// As lists of indexes show them.
    pub(super) pattern: Document,
    pub(super) options: Document,
}

impl Keys {
    pub(super) fn parse(pattern: &Document, spec: &Document) -> Result<Self, DocumentError> {
        let mut plugins = pattern
            .iter()
            .filter_map(|(name, value)| value.as_str().or(is_wildcard(name).then_some(WILDCARD)));
        let plugin = plugins.next();
        if plugins.any(|other| Some(other) != plugin) {
            return Err(refused("Can't use more than one index plugin for a single index."));
        }
        let options = OPTIONS.iter().filter_map(|name| Some(((*name).to_owned(), spec.get(name)?.clone())));
        let mut keys = Self {
            kind: IndexKind::Plain,
            fields: Vec::new(),
            pattern: pattern.clone(),
            options: options.collect(),
        };
        match plugin {
            Some("text") => keys.read_text(pattern)?,
            _ if spec.contains_key("weights") => return Err(refused("only text indexes have 'weights'")),
            Some(WILDCARD) => keys.read_wildcard(pattern)?,
            _ if spec.contains_key("wildcardProjection") => {
                return Err(DocumentError::bad_value("only wildcard indexes have a 'wildcardProjection'"));
            }
            Some(plugin @ ("2d" | "2dsphere")) => keys.read_geo(pattern, plugin == "2d")?,
            _ => {
                keys.fields =
                    pattern.iter().map(|(name, value)| parse_field(name, value)).collect::<Result<_, _>>()?
            }
        }
        Ok(keys)
    }

    fn read_text(&mut self, pattern: &Document) -> Result<(), DocumentError> {
        let mut paths = Vec::new();
        let mut suffix = Vec::new();
        self.pattern = text_pattern(pattern);
        for (name, value) in pattern.iter().filter(|(name, _)| *name != "_ftsx") {
            match (value, Number::of(value).and_then(Number::to_integer)) {
                (Bson::String(_), _) if suffix.is_empty() => paths.push(name.as_str()),
                (_, Some(1 | -1)) => if paths.is_empty() { &mut self.fields } else { &mut suffix }
                    .push(parse_field(name, value)?),
                _ => {
                    return Err(refused(
                        "the text fields of an index must be adjacent, and the others 1 or -1",
                    ));
                }
            }
        }
        paths.retain(|path| *path != "_fts");
        let (text, shown) = TextFields::parse(&paths, &self.options)?;
        self.options = shown;
        self.fields.push(IndexField { path: FieldPath::parse("_fts")?, kind: FieldKind::Term });
        self.kind = IndexKind::Text(Arc::new(text), suffix);
        Ok(())
    }

    fn read_geo(&mut self, pattern: &Document, is_plane: bool) -> Result<(), DocumentError> {
        for (name, value) in pattern {
            let field = match (value, self.fields.first().filter(|_| is_plane)) {
                (Bson::String(_), None) => IndexField { path: parse_path(name)?, kind: FieldKind::Cell },
                (Bson::String(_), Some(first)) => {
                    let code = if first.kind == FieldKind::Cell { 16800 } else { 16801 };
                    return Err(DocumentError::location(code, "only the first field of an index can be 2d"));
                }
                _ => parse_field(name, value)?,
            };
            self.fields.push(field);
        }
        let number = |name: &str, default: f64| {
            let given = self
                .options
                .get(name)
                .map_or(Some(default), |value| Number::of(value).map(Number::to_double));
            given.ok_or_else(|| DocumentError::type_mismatch(format!("The field '{name}' must be a number")))
        };
        if !is_plane {
            // That of MongoDB 8.0. All have the same keys here.
            let version = number("2dsphereIndexVersion", 3.0)?;
            if !(1.0..=4.0).contains(&version) {
                return Err(refused("2dsphereIndexVersion must be from 1 to 4"));
            }
            self.options.insert("2dsphereIndexVersion", version as i32);
            self.kind = IndexKind::Geo(Surface::Sphere);
            return Ok(());
        }
        let min = number("min", -180.0)?;
        let max = number("max", 180.0)?;
        if !(1.0..=32.0).contains(&number("bits", 26.0)?) || !(max - min).is_normal() || min > max {
            return Err(DocumentError::invalid_options(
                "a 2d index needs 'min' below 'max', and from 1 to 32 'bits'",
            ));
        }
        for (name, bound) in [("min", min), ("max", max)] {
            self.options.get_mut(name).into_iter().for_each(|given| *given = bound.into());
        }
        self.kind = IndexKind::Geo(Surface::Plane { min, max });
        Ok(())
    }

    fn read_wildcard(&mut self, pattern: &Document) -> Result<(), DocumentError> {
        for (name, value) in pattern {
            if !is_wildcard(name) {
                self.fields.push(parse_field(name, value)?);
                continue;
            }
            if !matches!(self.kind, IndexKind::Plain) {
                return Err(DocumentError::location(7246201, "an index can have only one wildcard field"));
            }
            parse_order(name, value)?;
            let others = pattern.keys().filter(|other| !is_wildcard(other));
            self.kind = IndexKind::Wildcard(Arc::new(Wildcard::parse(
                name,
                self.options.get("wildcardProjection"),
                others,
            )?));
            self.fields.push(IndexField { path: FieldPath::parse("$_path")?, kind: FieldKind::LeafPath });
            self.fields.push(IndexField { path: FieldPath::parse(name)?, kind: FieldKind::Leaf });
        }
        Ok(())
    }
}

/// A key pattern with its text fields in the form that lists of indexes show.
pub(super) fn text_pattern(pattern: &Document) -> Document {
    let shown = |(name, value): (&String, &Bson)| match value.as_str() {
        Some("text") => doc! { "_fts": "text", "_ftsx": 1 },
        _ => doc! { name: value },
    };
    pattern.iter().flat_map(shown).collect()
}

fn is_wildcard(name: &str) -> bool {
    name.rsplit('.').next() == Some(WILDCARD)
}

fn refused(message: &str) -> DocumentError {
    DocumentError::cannot_create_index(message)
}
