//! Applies inclusions and exclusions to stored documents by copying bytes.
//!
//! Invariant: the result is that of [`Projection::apply`], to which everything else is left.

use bson::spec::ElementType;

use super::{
    Projection,
    tree::{Node, Tree},
};
use crate::{
    MAX_NESTING,
    decode::{Element, Elements},
    encode::{header, nested},
};

impl Projection {
    /// The projection of a stored document; `None` if that needs it decoded.
    pub fn apply_encoded(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        if self.shape.positional.is_some() || self.shape.tree.computes() {
            return None;
        }
        let mut shown = Vec::with_capacity(bytes.len().min(128));
        self.copy_fields(&self.shape.tree, bytes, &mut shown, 0).map(|()| shown)
    }

    fn copy_fields(&self, tree: &Tree, bytes: &[u8], out: &mut Vec<u8>, level: usize) -> Option<()> {
        let mut elements = Elements::of(bytes)?;
        nested(out, |out| {
            while !elements.is_empty() {
                let element = elements.take()?;
                let name = str::from_utf8(element.name).ok()?;
                match tree.node(name) {
                    Some(Node::Sliced(_) | Node::Computed(_)) => return None,
                    Some(Node::Part(tree)) if self.keeps_part(element) => {
                        header(out, element.kind, name)?;
                        self.copy_part(tree, element, out, level + 1)?;
                    }
                    node @ (None | Some(Node::Whole)) if node.is_some() == self.shape.including => {
                        out.push(element.kind as u8);
                        out.extend_from_slice(element.name);
                        out.push(0);
                        out.extend_from_slice(element.value);
                    }
                    _ => {}
                }
            }
            Some(())
        })
    }

    /// Whether anything remains of a value in which a path continues.
    fn keeps_part(&self, element: Element<'_>) -> bool {
        !self.shape.including || matches!(element.kind, ElementType::EmbeddedDocument | ElementType::Array)
    }

    fn copy_part(&self, tree: &Tree, part: Element<'_>, out: &mut Vec<u8>, level: usize) -> Option<()> {
        match part.kind {
            _ if level > MAX_NESTING => None,
            ElementType::EmbeddedDocument => self.copy_fields(tree, part.value, out, level),
            ElementType::Array => nested(out, |out| {
                let (mut elements, mut positions) = (Elements::of(part.value)?, 0_u32..);
                while !elements.is_empty() {
                    let element = elements.take()?;
                    if self.keeps_part(element) {
                        header(out, element.kind, positions.next()?)?;
                        self.copy_part(tree, element, out, level + 1)?;
                    }
                }
                Some(())
            }),
            _ => {
                out.extend_from_slice(part.value);
                Some(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;
    use coffer_testkit::seeded;

    use crate::{Projection, testing::random_document};

    #[test]
    fn the_result_is_that_of_the_decoded_document() {
        let (mut random, mut copied) = (seeded(), 0);
        let shapes = |flag: i32| {
            [
                doc! {"a": flag},
                doc! {"_id": flag},
                doc! {"a.b": flag, "b.a.c": flag, "_id": 0},
                doc! {"a": {"$slice": 1}, "b": flag},
            ]
        };
        for text in [0, 1].into_iter().flat_map(shapes) {
            let projection = Projection::parse(&text).unwrap();
            for _ in 0..2000 {
                let mut document = doc! {"_id": 1};
                document.extend(random_document(&mut random, 3));
                if let Some(shown) = projection.apply_encoded(&document.to_vec().unwrap()) {
                    assert_eq!(
                        shown,
                        projection.apply(&document).unwrap().to_vec().unwrap(),
                        "{text} of {document}"
                    );
                    copied += 1;
                }
            }
        }
        assert!(copied > 5000, "{copied}");
    }
}
