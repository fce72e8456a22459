//! One request on its way through a handler, and the encoding of its response.

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
use stream_codec::{Decoder, Encoder, Message, Segment, Str};
use stream_disk::DiskFile;
use stream_types::limits;
use stream_wire::api::ApiKey;
use stream_wire::{frame, header};

use crate::broker::Broker;
use crate::net::{OutputSegment, Pending, Response, ResponseAction, Session};

/// Responses up to this size never wait for memory (bytes).
const SMALL_RESPONSE_BYTES_MAX: usize = 256 * 1024;

/// A request whose header is read.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// Encodes the response.
    pub(crate) responder: Responder,
    /// The connection.
    pub(crate) session: Session,
    /// The client's `client.id`.
    pub(crate) client_id: Option<Str>,
    /// The body, not yet decoded.
    pub(crate) body: Bytes,
    /// The size of the allocation that `body` keeps alive.
    pub(crate) buffer_bytes: usize,
}

/// What the encoding of a response needs to know of its request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Responder {
    /// The API.
    pub(crate) api: ApiKey,
    /// The version of the request and of its response.
    pub(crate) version: i16,
    /// Repeated in the response.
    pub(crate) correlation_id: i32,
}

/// A range of a file that a response contains.
#[derive(Debug, Clone)]
pub(crate) struct FileRange {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) position: u64,
    pub(crate) len: usize,
}

impl Request {
    /// The version of the request.
    pub(crate) fn version(&self) -> i16 {
        self.responder.version
    }

    /// Decodes the body. Like Kafka, it ignores trailing bytes: librdkafka leaves three after a Metadata request for all
    /// topics (it reserves four bytes for the null array, of which the flexible encoding needs one).
    ///
    /// # Errors
    /// A malformed body closes the connection, as in Kafka.
    pub(crate) fn decode<M: Message>(&self) -> Result<M, Pending> {
        let mut decoder = Decoder::new(self.body.clone()).with_array_memory(limits::REQUEST_LISTS_BYTES_MAX);
        M::decode(&mut decoder, self.version()).map_err(|error| {
            let Responder { api, version, .. } = self.responder;
            Pending::Ready(ResponseAction::Close(format!("{api} v{version} request is malformed: {error}")))
        })
    }

    /// Reserves `bytes` of memory for a response, and then calls `build`. The connection waits until the memory is available.
    pub(crate) fn with_room(
        &self,
        broker: &Arc<Broker>,
        bytes: usize,
        build: impl FnOnce(&Arc<Broker>, &Request) -> Pending + Send + 'static,
    ) -> Pending {
        if bytes <= SMALL_RESPONSE_BYTES_MAX {
            return build(broker, self);
        }
        if let Some(room) = broker.memory.try_reserve_for_response(bytes) {
            return build(broker, self).holding(room);
        }

        let broker = Arc::clone(broker);
        let request = self.clone();
        Pending::beginning(async move {
            let room = broker.memory.reserve_for_response(bytes).await;
            build(&broker, &request).holding(room)
        })
    }

    /// A response that is ready now.
    pub(crate) fn ready<M: Message>(&self, message: &M) -> Pending {
        Pending::Ready(self.responder.respond(message))
    }
}

impl Responder {
    /// Encodes a response.
    pub(crate) fn respond<M: Message>(self, message: &M) -> ResponseAction {
        self.respond_with_files(message, &[])
    }

    /// Encodes a response whose external record parts are `files`, by their ids.
    pub(crate) fn respond_with_files<M: Message>(self, message: &M, files: &[FileRange]) -> ResponseAction {
        self.respond_in_version(message, self.version, files)
    }

    /// Encodes a response in another version than the request's (KIP-511).
    pub(crate) fn respond_in_version<M: Message>(
        self,
        message: &M,
        version: i16,
        files: &[FileRange],
    ) -> ResponseAction {
        let mut encoder = frame::begin();
        header::encode_response_header(&mut encoder, self.api, self.version, self.correlation_id);

        let encoded = message.encode(&mut encoder, version).and_then(|()| frame::write_size(&mut encoder));
        if let Err(error) = encoded {
            // The handler has set a field that this version lacks. That is the broker's bug, so it is logged as an error.
            tracing::error!(api = %self.api, version, correlation_id = self.correlation_id,
                "response cannot be encoded: {error}");
            return ResponseAction::Close(format!("{} v{version} response cannot be encoded: {error}", self.api));
        }

        into_response(encoder, files)
    }
}

/// Turns an encoded frame into output for the socket. The ids of its external segments are indexes into `files`.
fn into_response(encoder: Encoder, files: &[FileRange]) -> ResponseAction {
    let mut response = Response { segments: SmallVec::with_capacity(encoder.segment_count_max()), own_bytes: None };
    let mut lacks_file = false;

    encoder.finish_with(|segment| match segment {
        Segment::Bytes(bytes) => response.segments.push(OutputSegment::Bytes(bytes)),
        Segment::External { id, len } => match files.get(id as usize) {
            Some(FileRange { file, position, .. }) => {
                response.segments.push(OutputSegment::File { file: Arc::clone(file), position: *position, len });
            }
            None => lacks_file = true,
        },
    });

    if lacks_file {
        return ResponseAction::Close("a response refers to a file range that it does not have".into());
    }
    ResponseAction::Send(response)
}
