//! The layers around a request's JSON, from the outside: `Content-Encoding`, gzip without a header, a form's `data` field, base64,
//! and gzip again. Browsers announce none of the last four reliably, so the content decides.

use std::io::{self, Read};

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use brotli_decompressor::{BrotliDecoderParameter, Decompressor};
use bytes::Bytes;
use encoding_rs::Encoding;
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use percent_encoding::percent_decode;

use super::DecodeError;
use crate::memory::Charge;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// 8 MiB, the largest window that HTTP allows for zstd (RFC 9659).
const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// The first step of decompression; each further one doubles the output (bytes).
const STEP_BYTES_MIN: usize = 8 * 1024;

/// The innermost layer, which should be JSON.
pub(super) fn unwrap_layers(
    body: &Bytes,
    content_encoding: &str,
    bytes_max: usize,
    charge: &mut Charge,
) -> Result<Bytes, DecodeError> {
    if body.len() > bytes_max {
        return Err(DecodeError::TooLarge(bytes_max, "bytes"));
    }
    let input = &body[..];
    let mut content = match content_encoding.trim().to_ascii_lowercase().as_str() {
        "" | "identity" => body.clone(),
        "gzip" | "x-gzip" => inflate("gzip", MultiGzDecoder::new(input), bytes_max, charge)?,
        "deflate" if is_zlib(input) => inflate("deflate", ZlibDecoder::new(input), bytes_max, charge)?,
        "deflate" => inflate("deflate", DeflateDecoder::new(input), bytes_max, charge)?,
        "zstd" => inflate("zstd", zstd_decoder(input).map_err(|error| damaged("zstd", &error))?, bytes_max, charge)?,
        "br" => inflate("Brotli", brotli_decoder(input), bytes_max, charge)?,
        _ => return Err(malformed("the Content-Encoding is none of gzip, deflate, br and zstd".to_owned())),
    };
    content = gunzip(content, bytes_max, charge)?;
    if let Some((_, mark_len)) = Encoding::for_bom(&content) {
        content = content.slice(mark_len..);
    }
    if is_json(&content) {
        return Ok(content);
    }
    // Up to three copies: with spaces, without percent signs, and decoded.
    charge.grow(3 * content.len())?;
    // `form_urlencoded` would silently replace the bytes of an event that are not UTF-8.
    if let Some(field) = content.split(|byte| *byte == b'&').find_map(|field| field.strip_prefix(b"data=")) {
        content = percent_decode(&replaced(field, b'+', b' ')).collect::<Vec<u8>>().into();
    }
    if is_json(&content) {
        return Ok(content);
    }
    // A client that does not escape its base64 has its plus signs taken for spaces.
    let decoded = BASE64.decode(replaced(&content, b' ', b'+').trim_ascii());
    let decoded =
        decoded.map_err(|_| malformed("the body is neither a JSON object or array, nor base64".to_owned()))?;
    gunzip(decoded.into(), bytes_max, charge)
}

fn is_json(content: &[u8]) -> bool {
    matches!(content.trim_ascii_start().first(), Some(b'{' | b'['))
}

/// HTTP's `deflate` has zlib's header, which some clients leave out.
fn is_zlib(input: &[u8]) -> bool {
    input
        .first_chunk()
        .is_some_and(|header: &[u8; 2]| header[0] & 0x0f == 8 && u16::from_be_bytes(*header).is_multiple_of(31))
}

fn replaced(text: &[u8], old: u8, new: u8) -> Vec<u8> {
    text.iter().map(|byte| if *byte == old { new } else { *byte }).collect()
}

fn gunzip(content: Bytes, bytes_max: usize, charge: &mut Charge) -> Result<Bytes, DecodeError> {
    if !content.starts_with(GZIP_MAGIC) {
        return Ok(content);
    }
    inflate("gzip", MultiGzDecoder::new(&content[..]), bytes_max, charge)
}

fn zstd_decoder(input: &[u8]) -> io::Result<impl Read> {
    let mut decoder = zstd::Decoder::with_buffer(input)?;
    decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
    Ok(decoder)
}

/// With the window of RFC 7932, at most 16 MiB. The library would also accept an extension with 1 GiB.
fn brotli_decoder(input: &[u8]) -> impl Read {
    let mut decoder = Decompressor::new(input, STEP_BYTES_MIN);
    decoder.set_parameter(BrotliDecoderParameter::BROTLI_DECODER_PARAM_LARGE_WINDOW, 0);
    decoder
}

/// Charges each step before it is decompressed.
fn inflate(codec: &str, mut decoder: impl Read, bytes_max: usize, charge: &mut Charge) -> Result<Bytes, DecodeError> {
    let mut output = Vec::new();
    loop {
        let step = output.len().max(STEP_BYTES_MIN).min(bytes_max + 1 - output.len());
        charge.grow(step)?;
        output.reserve_exact(step);
        let read =
            decoder.by_ref().take(step as u64).read_to_end(&mut output).map_err(|error| damaged(codec, &error))?;
        if output.len() > bytes_max {
            return Err(DecodeError::TooLarge(bytes_max, "bytes"));
        }
        if read < step {
            return Ok(output.into());
        }
    }
}

fn damaged(codec: &str, error: &io::Error) -> DecodeError {
    malformed(format!("the body is not valid {codec}: {error}"))
}

fn malformed(reason: String) -> DecodeError {
    DecodeError::Malformed { reason, known: None }
}
