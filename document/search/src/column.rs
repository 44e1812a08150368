//! Columns: the values of a path, by the numbers of their documents. Sorts, facets and scores read them instead of the documents.
//!
//! A column is a posting list. The payload of a document has its distinct values in order, each as its length and its bytes. A value is
//! a [term](crate::value), or in a column of places a geometry.

use bson::{Bson, Document, doc};
use coffer_document::{Place, decode_document};

use crate::{
    Definition, Number, Store,
    codec::{read_bytes, read_varint, write_varint},
    error::{Result, SearchError, invalid_query},
    keys::{self, Role, Scope},
    postings::{Cursor, END},
};

/// The payload for `values`.
pub fn encode(mut values: Vec<Vec<u8>>) -> Vec<u8> {
    values.sort_unstable();
    values.dedup();
    let mut payload = Vec::new();
    for value in values {
        write_varint(&mut payload, value.len() as u64);
        payload.extend(value);
    }
    payload
}

/// The values in a payload.
#[derive(Clone, Copy, Default)]
pub struct Values<'a>(&'a [u8]);

impl<'a> Iterator for Values<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let length = (!self.0.is_empty()).then(|| read_varint(&mut self.0))?.ok()?;
        read_bytes(&mut self.0, length as usize).ok()
    }
}

/// Reads a column in the order of its documents.
pub struct Column<'s>(Option<Cursor<'s>>);

impl<'s> Column<'s> {
    /// The column of `path`, whose role is [`Role::Present`] or [`Role::Places`].
    ///
    /// # Errors
    /// The index has the first format, or the store fails.
    pub fn open(
        store: &'s dyn Store,
        definition: &Definition,
        scope: Scope,
        path: &str,
        role: Role,
    ) -> Result<Self> {
        if !definition.has_columns() {
            return Err(invalid_query(
                "this search needs an index in the format of release 0.4.0, which is being built: wait until \
                 $listSearchIndexes shows the index as READY",
            )
            .into());
        }
        Cursor::open_column(store, &keys::field(scope, path, role, "")).map(Self)
    }

    /// The number of its documents.
    pub fn length(&self) -> u64 {
        self.0.as_ref().map_or(0, |cursor| cursor.length)
    }

    /// The first of its documents from `target` on, or [`END`].
    pub fn advance(&mut self, target: Number) -> Result<Number> {
        self.0.as_mut().map_or(Ok(END), |cursor| cursor.advance(target))
    }

    /// The values of the document `number`. The numbers of successive calls must not descend.
    #[inline(always)]
    pub fn values(&mut self, number: Number) -> Result<Values<'_>> {
        let Some(cursor) = &mut self.0 else { return Ok(Values::default()) };
        Ok(Values(cursor.payload_of(number)?.unwrap_or_default()))
    }
}

/// A value in a column of places. A point takes 16 bytes, and any other geometry is longer GeoJSON in BSON.
pub enum StoredPlace<'a> {
    /// The longitude and the latitude.
    Point([f64; 2]),
    Shape(&'a [u8]),
}

impl<'a> StoredPlace<'a> {
    /// The value for `place`, which was parsed from `geojson`.
    pub fn encode(place: &Place, geojson: &[u8]) -> Vec<u8> {
        place.point().map_or_else(|| geojson.to_vec(), |point| point.map(f64::to_le_bytes).concat())
    }

    pub fn decode(value: &'a [u8]) -> Self {
        match value.as_chunks() {
            ([longitude, latitude], []) => Self::Point([*longitude, *latitude].map(f64::from_le_bytes)),
            _ => Self::Shape(value),
        }
    }

    pub fn to_place(&self) -> Result<Place> {
        let geojson: Option<Document> = match self {
            Self::Point(point) => Some(doc! { "type": "Point", "coordinates": &point[..] }),
            Self::Shape(bytes) => decode_document(bytes).ok(),
        };
        let place = geojson.and_then(|geojson| Place::parse(&Bson::Document(geojson)).ok());
        place.ok_or(SearchError::Damaged("a geometry can't be read"))
    }
}
