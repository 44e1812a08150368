//! Parses the definition of an index for `$vectorSearch`.

use bson::{Bson, Document};

use super::{Definition, VectorField, stored_source::StoredSource};
use crate::{
    Format,
    error::invalid_query,
    options::{Options, Parsed, document},
    value::ValueType::{Boolean, Date, Fraction, Integer, Null, ObjectId, String, Uuid},
    vector::{MAX_DIMENSIONS, Similarity},
};

const MAX_VECTOR_FIELDS: usize = 32;

pub fn parse(parsed: &mut Definition, definition: &Document) -> Parsed<()> {
    let options = Options::of(
        "the definition of a vectorSearch index",
        definition,
        &["fields", "numPartitions", "storedSource"],
    )?;
    match parsed.format {
        Format::First => options.refuse_unless_off(&["storedSource"])?,
        Format::Second | Format::Third => parsed.stored_source = StoredSource::parse(&options)?,
    }
    options.integer("numPartitions", 1..=4)?;
    let fields = options.need("fields")?.as_array().ok_or_else(|| options.wrong("fields", "an array"))?;
    for field in fields {
        match document("each of the fields", field)?.get_str("type") {
            Ok("vector") => {
                let vector = parse_vector(field)?;
                let mapping = parsed.root.entry(&vector.path);
                vector.add_to(&mut parsed.vectors, &mut mapping.vector)?;
            }
            Ok("filter") => {
                let path = Options::new("a filter field", field, &["type", "path"])?.path("path")?;
                parsed.root.entry(path).values =
                    vec![String, Integer, Fraction, Date, Boolean, ObjectId, Uuid, Null];
            }
            Ok(other) => {
                return Err(invalid_query(format!(
                    "Coffer does not support fields of the type \"{other}\" in a vectorSearch index; it supports: vector, filter"
                )));
            }
            Err(_) => return Err(invalid_query("each of the fields needs a \"type\": vector or filter")),
        }
    }
    if fields.is_empty() || parsed.vectors.is_empty() && parsed.format == Format::First {
        return Err(invalid_query("a vectorSearch index needs a field of the type vector"));
    }
    Ok(())
}

fn parse_vector(field: &Bson) -> Parsed<VectorField> {
    let known =
        ["type", "path", "numDimensions", "similarity", "quantization", "indexingMethod", "hnswOptions"];
    let options = Options::new("a vector field", field, &known)?;
    // These tune Atlas's graph. Coffer has none, scans codes of one bit, and always returns exact scores.
    options.hint("quantization", &["none", "scalar", "binary"])?;
    options.hint("indexingMethod", &["hnsw", "flat"])?;
    if let Some(graph) = options.get("hnswOptions") {
        let graph = Options::new("hnswOptions", graph, &["maxEdges", "numEdgeCandidates"])?;
        graph.integer("maxEdges", 16..=64)?;
        graph.integer("numEdgeCandidates", 100..=3200)?;
    }
    VectorField::parse(options.path("path")?, &options, "numDimensions")
}

impl VectorField {
    /// Reads `similarity`, and the number of dimensions from the option with this name.
    pub(super) fn parse(path: &str, options: &Options<'_>, dimensions: &str) -> Parsed<Self> {
        let similarities = [
            ("cosine", Similarity::Cosine),
            ("dotProduct", Similarity::DotProduct),
            ("euclidean", Similarity::Euclidean),
        ];
        Ok(Self {
            path: path.to_owned(),
            partition_sizes: None,
            dimensions: options.required(dimensions, options.integer(dimensions, 1..=MAX_DIMENSIONS)?)?
                as usize,
            similarity: options.required("similarity", options.choice("similarity", &similarities)?)?,
        })
    }

    /// Adds the field to `all` of a definition, and notes its `place` there for its mapping.
    pub(super) fn add_to(self, all: &mut Vec<Self>, place: &mut Option<u8>) -> Parsed<()> {
        if all.len() == MAX_VECTOR_FIELDS {
            return Err(invalid_query(format!("an index can have {MAX_VECTOR_FIELDS} vector fields")));
        }
        if place.replace(all.len() as u8).is_some() {
            return Err(invalid_query(format!("the vector field \"{}\" is defined twice", self.path)));
        }
        all.push(self);
        Ok(())
    }
}
