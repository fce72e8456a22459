//! The outline of a Protobuf file: one node for each message and field. Any message of the file can be a record's type.

use std::collections::HashMap;

use prost_reflect::{Kind, MessageDescriptor};

use super::ProtobufSchema;
use crate::outline::{Node, Outline, VALUES};

impl ProtobufSchema {
    pub(crate) fn outline(&self) -> Outline {
        let messages: Vec<MessageDescriptor> = self.file.parent_pool().all_messages().collect();
        let indexes: HashMap<&str, usize> = messages.iter().map(MessageDescriptor::full_name).zip(0..).collect();
        let (mut root, mut nodes, mut fields) = (Node::default(), Vec::new(), Vec::new());
        for message in &messages {
            if message.parent_file().name() == self.file.name() && !message.is_map_entry() {
                root.children.push((message.full_name().to_owned(), nodes.len()));
            }
            let mut node = Node::default();
            for field in message.fields() {
                let (kind, target) = match field.kind() {
                    Kind::Message(of) => (of.name().to_owned(), indexes.get(of.full_name()).copied()),
                    Kind::Enum(of) => (of.name().to_owned(), None),
                    scalar => (format!("{scalar:?}"), None),
                };
                let label = if field.is_list() { "repeated " } else { "" };
                let types = vec![format!("{label}{kind} = {}", field.number())];
                let name = if message.is_map_entry() && field.name() == "value" { VALUES } else { field.name() };
                node.children.push((name.to_owned(), messages.len() + fields.len()));
                fields.push(Node { types, merged: target.into_iter().collect(), ..Node::default() });
            }
            nodes.push(node);
        }
        let values = root.children.iter().map(|(_, index)| *index).collect();
        nodes.extend(fields);
        nodes.push(root);
        Outline { root: nodes.len() - 1, nodes, values }
    }
}
