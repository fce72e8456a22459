//! Answers that are one long list, encoded element by element: only one element at a time is there as a struct, and what several
//! of them have in common is in memory once.

use std::sync::Arc;

use bytes::Bytes;
use stream_codec::{EncodeError, Encoder, Form, Message, Segment, Struct};
use stream_types::limits;
use stream_wire::{frame, header};

use super::request::Responder;
use crate::net::{Memory, MemoryAccount, OutputSegment, Response, ResponseAction};

/// What is gathered before it becomes a part of the answer (bytes).
const PIECE_BYTES: usize = 64 * 1024;
/// Shorter lists are copied into every element that has them: a part of an answer takes about as much itself (bytes).
const SHARED_LIST_BYTES_MIN: usize = 1024;
/// What an element takes that only points to its list (bytes).
const SHARED_ELEMENT_BYTES: usize = 200;

/// The encoding of a list, to be used in several elements.
#[derive(Debug, Clone)]
pub(super) struct EncodedList(Bytes);

/// An answer on its way.
#[derive(Debug)]
pub(super) struct ListAnswer {
    responder: Responder,
    form: Form,
    /// The frame up to the first element.
    head: Encoder,
    segments: Vec<OutputSegment>,
    piece: Encoder,
    /// Of `segments` (bytes).
    len: usize,
    /// Bytes of them that no other element shares.
    own: usize,
    /// What `own` has of the broker's memory, where that counts before the answer is there.
    memory: Option<MemoryAccount>,
    failure: Option<EncodeError>,
}

impl ListAnswer {
    /// The answer `M` whose last field is a list of `count` elements; `without` has everything but them.
    pub(super) fn new<M: Message>(responder: Responder, without: &M, count: usize) -> ListAnswer {
        let Responder { api, version, correlation_id } = responder;
        let form = Form { version, flexible: api.api().flexible(version), nullable: false, tagged: false };
        let mut head = frame::begin();
        header::encode_response_header(&mut head, api, version, correlation_id);
        let mut fields = Encoder::new();
        let encoded = without.encode(&mut fields, version).and_then(|()| begin_list(&mut head, fields, form, count));
        ListAnswer {
            responder,
            form,
            head,
            segments: Vec::new(),
            piece: Encoder::new(),
            len: 0,
            own: 0,
            memory: None,
            failure: encoded.err(),
        }
    }

    /// Counts the answer while it is built: it may become much larger than its request.
    #[must_use]
    pub(super) fn counted_in(mut self, memory: &Arc<Memory>) -> ListAnswer {
        self.memory = Some(MemoryAccount::new(memory));
        self
    }

    /// Adds an element.
    pub(super) fn push<E: Struct>(&mut self, element: &E) {
        if self.is_too_large() {
            return;
        }
        let before = self.piece.len();
        let written = element.write_fields(&mut self.piece, self.form);
        self.own += self.piece.len() - before;
        self.note(written);
    }

    /// Adds an element whose last field is this list; `without` has everything but that.
    pub(super) fn push_with<E: Struct>(&mut self, without: &E, list: &EncodedList) {
        if self.is_too_large() {
            return;
        }
        let mut fields = Encoder::new();
        let written = without.write_fields(&mut fields, self.form).and_then(|()| {
            let before_list = before_list(fields, self.form)?;
            self.piece.raw(&before_list);
            if list.0.len() < SHARED_LIST_BYTES_MIN {
                self.piece.raw(&list.0);
                self.own += list.0.len();
            } else {
                self.piece.shared(&list.0);
                self.own += SHARED_ELEMENT_BYTES;
            }
            self.own += before_list.len();
            end_struct(&mut self.piece, self.form);
            Ok(())
        });
        self.note(written);
    }

    /// Encodes a list for [`ListAnswer::push_with`].
    pub(super) fn encode_list<E: Struct>(&mut self, elements: &[E]) -> EncodedList {
        let mut list = Encoder::new();
        let written = write_length(&mut list, self.form, elements.len())
            .and_then(|()| elements.iter().try_for_each(|element| element.write_fields(&mut list, self.form)))
            .and_then(|()| list.into_bytes());
        let bytes = written.unwrap_or_else(|error| {
            self.failure = self.failure.or(Some(error));
            Bytes::new()
        });
        self.own += bytes.len();
        EncodedList(bytes)
    }

    /// The answer, after as many elements as were announced.
    pub(super) fn finish(mut self) -> ResponseAction {
        end_struct(&mut self.piece, self.form);
        self.cut();
        let Responder { api, version, correlation_id } = self.responder;
        if let Some(error) = self.failure {
            // A field set that the version lacks: ours to mend, not the client's to suffer silently.
            tracing::error!(%api, version, correlation_id, "response cannot be encoded: {error}");
            return ResponseAction::Close(format!("{api} v{version} response cannot be encoded: {error}"));
        }
        let size = i32::try_from(self.head.len() - frame::SIZE_BYTES + self.len);
        let Some(size) = size.ok().filter(|_| !self.is_too_large()) else {
            return ResponseAction::Close(format!("the response to a {api} v{version} request would be too large"));
        };
        self.head.patch_i32(0, size);
        let mut segments = Vec::with_capacity(self.segments.len() + 1);
        segments.extend(self.head.finish().into_iter().filter_map(in_memory));
        segments.append(&mut self.segments);
        ResponseAction::Send(Response { segments: segments.into(), own_bytes: Some(self.own) })
    }

    /// Further elements are ignored then, and the connection is closed.
    pub(super) fn is_too_large(&self) -> bool {
        self.own > limits::ANSWER_BYTES_MAX || self.len > i32::MAX as usize
    }

    fn note(&mut self, written: Result<(), EncodeError>) {
        self.failure = self.failure.or(written.err());
        if self.piece.len() >= PIECE_BYTES {
            self.cut();
        }
    }

    fn cut(&mut self) {
        let piece = std::mem::take(&mut self.piece);
        self.len += piece.len();
        if let Some(memory) = &mut self.memory {
            memory.set_response_bytes(self.own);
        }
        self.segments.extend(piece.finish().into_iter().filter_map(in_memory));
    }
}

/// Lists hold no record data, which alone lies elsewhere.
fn in_memory(segment: Segment) -> Option<OutputSegment> {
    match segment {
        Segment::Bytes(bytes) => Some(OutputSegment::Bytes(bytes)),
        Segment::External { .. } => None,
    }
}

/// What `fields`, a struct that ends with an empty list, has before that list.
fn before_list(fields: Encoder, form: Form) -> Result<Bytes, EncodeError> {
    // A compact length of none and no tagged fields, or a length of four bytes.
    let end: &[u8] = if form.flexible { &[1, 0] } else { &[0; 4] };
    let bytes = fields.into_bytes()?;
    assert!(bytes.ends_with(end), "the struct ends with an empty list");
    Ok(bytes.slice(..bytes.len() - end.len()))
}

fn begin_list(head: &mut Encoder, fields: Encoder, form: Form, count: usize) -> Result<(), EncodeError> {
    head.raw(&before_list(fields, form)?);
    write_length(head, form, count)
}

fn write_length(encoder: &mut Encoder, form: Form, length: usize) -> Result<(), EncodeError> {
    let short = i32::try_from(length).map_err(|_| EncodeError::Length { what: "array", length })?;
    if form.flexible {
        encoder.unsigned_varint(short as u32 + 1);
    } else {
        encoder.i32(short);
    }
    Ok(())
}

fn end_struct(encoder: &mut Encoder, form: Form) {
    if form.flexible {
        encoder.unsigned_varint(0);
    }
}

#[cfg(test)]
mod tests {
    use stream_wire::api::ApiKey;
    use stream_wire::describe_configs::{
        DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    };

    use super::*;

    fn bytes(answer: ResponseAction) -> Vec<u8> {
        let ResponseAction::Send(response) = answer else { panic!("{answer:?}") };
        let parts = response.segments.iter().map(|segment| match segment {
            OutputSegment::Bytes(bytes) => bytes.to_vec(),
            OutputSegment::File { .. } => panic!("lists have no files"),
        });
        parts.collect::<Vec<_>>().concat()
    }

    #[test]
    fn the_bytes_are_those_of_the_whole_message() {
        let config = |name: &str| DescribeConfigsResourceResult {
            name: name.into(),
            value: Some("v".repeat(2000).into()),
            ..Default::default()
        };
        let configs = vec![config("a"), config("b")];
        let result = |name: &str| DescribeConfigsResult { resource_name: name.into(), ..Default::default() };
        for version in 1..=4 {
            let responder = Responder { api: ApiKey::DescribeConfigs, version, correlation_id: 7 };
            let with = |name: &str| DescribeConfigsResult { configs: configs.clone(), ..result(name) };
            let whole =
                DescribeConfigsResponse { results: vec![with("x"), with("y"), result("z")], ..Default::default() };
            let mut list = ListAnswer::new(responder, &DescribeConfigsResponse::default(), 3);
            let shared = list.encode_list(&configs);
            list.push_with(&result("x"), &shared);
            list.push(&with("y"));
            list.push(&result("z"));
            assert_eq!(bytes(list.finish()), bytes(responder.respond(&whole)), "v{version}");
        }
    }

    #[test]
    fn an_answer_that_would_fill_the_memory_is_not_made() {
        let responder = Responder { api: ApiKey::DescribeConfigs, version: 4, correlation_id: 7 };
        let result = DescribeConfigsResult { resource_name: "x".repeat(30_000).into(), ..Default::default() };
        let count = limits::ANSWER_BYTES_MAX / 30_000 + 2;
        let mut list = ListAnswer::new(responder, &DescribeConfigsResponse::default(), count);
        (0..count).for_each(|_| list.push(&result));
        assert!(matches!(list.finish(), ResponseAction::Close(_)));
    }
}
