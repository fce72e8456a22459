//! The outline of an Avro schema: one node for each type.

use super::{AvroSchema, Type};
use crate::outline::{ITEMS, Node, Outline, VALUES};

impl AvroSchema {
    pub(crate) fn outline(&self) -> Outline {
        Outline { nodes: self.types.iter().map(node).collect(), root: self.root, values: vec![self.root] }
    }
}

fn node(of: &Type) -> Node {
    let children = match of {
        Type::Union(branches) => return Node { merged: branches.clone(), ..Node::default() },
        Type::Array(items) => vec![(ITEMS.to_owned(), *items)],
        Type::Map(values) => vec![(VALUES.to_owned(), *values)],
        Type::Record { fields, .. } => fields.iter().map(|field| (field.name.clone(), field.type_id)).collect(),
        _ => Vec::new(),
    };
    Node { types: vec![of.describe()], children, ..Node::default() }
}
