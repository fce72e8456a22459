//! LZ4 frames as producers write them, opened straight into the output.
//!
//! The library's decoder sets up two buffers for each frame, which takes longer than the few kilobytes of most batches. What is unusual
//! or broken is left to it: checksums, dictionaries, several frames, and every error.

use lz4_flex::block::{decompress_into, decompress_into_with_dict};
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
/// Flags of a frame whose blocks need no others; without the second bit they refer back to those before.
const INDEPENDENT: u8 = 0b0110_0000;
const LINKED: u8 = 0b0100_0000;
/// The other flags: what the descriptor, each block and the frame's end have besides.
const HAS_DICTIONARY: u8 = 0b0000_0001;
const HAS_CONTENT_CHECKSUM: u8 = 0b0000_0100;
const HAS_CONTENT_SIZE: u8 = 0b0000_1000;
const HAS_BLOCK_CHECKSUMS: u8 = 0b0001_0000;
const END_MARK: [u8; 4] = [0; 4];
/// How far back blocks refer (bytes).
const WINDOW: usize = 64 * 1024;
/// A length has this bit where the block is stored as it is.
const STORED: u32 = 1 << 31;
/// No block opens to more than so many times its length.
const EXPANSION_MAX: usize = 255;

/// Opens `input` into the beginning of `output`, which grows where it is too short; what it holds is overwritten. Says how many bytes came
/// out, at most `limit`.
pub(super) fn open(input: &[u8], limit: usize, output: &mut Vec<u8>) -> Option<usize> {
    let (flags, block_bytes_max, mut rest) = begin(input)?;
    let mut filled = 0;
    loop {
        let (length, after) = rest.split_first_chunk()?;
        let length = u32::from_le_bytes(*length);
        if length == 0 {
            return (after.is_empty() && filled <= limit).then_some(filled);
        }
        let block_bytes = usize::try_from(length & !STORED).ok().filter(|bytes| *bytes <= block_bytes_max)?;
        let (block, after) = after.split_at_checked(block_bytes)?;
        rest = after;
        let room = block_bytes_max.min(block_bytes * EXPANSION_MAX).min(limit.checked_sub(filled)?);
        if output.len() < filled + room {
            output.resize(filled + room, 0);
        }
        let (before, free) = output.split_at_mut(filled);
        let free = free.get_mut(..room)?;
        filled += if length & STORED != 0 {
            free.get_mut(..block_bytes)?.copy_from_slice(block);
            block_bytes
        } else if flags == LINKED && !before.is_empty() {
            let window = before.len().saturating_sub(WINDOW);
            decompress_into_with_dict(block, free, before.get(window..)?).ok()?
        } else {
            decompress_into(block, free).ok()?
        };
    }
}

/// The flags, the largest block, and what follows the frame's descriptor.
fn begin(input: &[u8]) -> Option<(u8, usize, &[u8])> {
    let ([flags, sizes, check], rest) = input.strip_prefix(&MAGIC)?.split_first_chunk()?;
    let block_bytes_max = match sizes {
        0x40 => 64 * 1024,
        0x50 => 256 * 1024,
        0x60 => 1024 * 1024,
        0x70 => 4 * 1024 * 1024,
        _ => return None,
    };
    let is_usual = matches!(*flags, INDEPENDENT | LINKED) && descriptor_checksum(*flags, *sizes) == *check;
    is_usual.then_some((*flags, block_bytes_max, rest))
}

/// A valid copy of a frame whose blocks are whole, but which lacks its end mark. `None` for any other input.
///
/// Produce refuses such a frame, as in Kafka. Releases up to 0.8.0 stored it, so it must stay readable.
pub(crate) fn with_end_mark(frame: &[u8]) -> Option<Vec<u8>> {
    let (&[flags, sizes], rest) = frame.strip_prefix(&MAGIC)?.split_first_chunk()?;
    let bytes_if = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
    let blocks = rest.get(bytes_if(HAS_CONTENT_SIZE, 8) + bytes_if(HAS_DICTIONARY, 4) + 1..)?;

    let mut rest = blocks;
    while let Some((length, after)) = rest.split_first_chunk() {
        if *length == END_MARK {
            return None;
        }
        let block_bytes = usize::try_from(u32::from_le_bytes(*length) & !STORED).ok()?;
        rest = after.get(block_bytes + bytes_if(HAS_BLOCK_CHECKSUMS, 4)..)?;
    }
    let blocks = blocks.strip_suffix(rest)?;

    // The decoder compares the content's size and checksum at the end mark, so those releases never did.
    let flags = flags & !(HAS_CONTENT_SIZE | HAS_CONTENT_CHECKSUM);
    Some([&MAGIC[..], &[flags, sizes, descriptor_checksum(flags, sizes)], blocks, &END_MARK].concat())
}

fn descriptor_checksum(flags: u8, sizes: u8) -> u8 {
    let [_, second, ..] = XxHash32::oneshot(0, &[flags, sizes]).to_le_bytes();
    second
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

    use super::*;
    use crate::compression::{Compression, Packer};

    /// Words in an order that compresses, but not to nothing.
    fn text(len: usize) -> Vec<u8> {
        let mut seed = 7_u32;
        let word = std::iter::repeat_with(|| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (seed >> 27).to_string()
        });
        word.flat_map(String::into_bytes).take(len).collect()
    }

    fn packed(input: &[u8], info: FrameInfo) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(input).expect("memory takes all");
        encoder.flush().expect("memory takes all");
        encoder.finish().expect("a frame")
    }

    #[test]
    fn our_own_frames_have_the_descriptor_of_kafkas() {
        let mut packer = Packer::new(Compression::Lz4, None).expect("a packer");
        packer.push(b"abc").expect("memory takes all");
        let frame = packer.finish().expect("a frame");
        assert_eq!(frame[4..7], [INDEPENDENT, 0x40, 0x82]);
    }

    #[test]
    fn frames_of_every_shape_open_to_what_was_packed() {
        let mut output = vec![9; 100];
        for mode in [BlockMode::Independent, BlockMode::Linked] {
            for size in [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB] {
                for len in [0, 1, 1000, 64 * 1024, 64 * 1024 + 1, 700_000] {
                    let input = text(len);
                    let frame = packed(&input, FrameInfo::new().block_mode(mode).block_size(size));
                    assert_eq!(open(&frame, len, &mut output), Some(len), "{mode:?} {size:?} {len}");
                    assert!(output[..len] == input, "{mode:?} {size:?} {len}");
                    if len > 0 {
                        assert_eq!(open(&frame, len - 1, &mut output), None, "{mode:?} {size:?} {len}");
                    }
                }
            }
        }
        let noise: Vec<u8> = (0..5000_u32).flat_map(|number| XxHash32::oneshot(number, b"").to_le_bytes()).collect();
        let stored = packed(&noise, FrameInfo::new());
        assert!(open(&stored, noise.len(), &mut output) == Some(noise.len()) && output[..noise.len()] == noise);
    }

    #[test]
    fn what_is_unusual_or_broken_is_left_to_the_library() {
        let input = text(1000);
        let frame = packed(&input, FrameInfo::new().block_mode(BlockMode::Independent));
        let mut output = Vec::new();
        for end in 0..frame.len() {
            assert_eq!(open(&frame[..end], 1 << 20, &mut output), None, "cut at {end}");
        }
        // Flags, sizes and the descriptor's checksum.
        for place in 4..7 {
            for bit in 0..8 {
                let mut broken = frame.clone();
                broken[place] ^= 1 << bit;
                assert_eq!(open(&broken, 1 << 20, &mut output), None, "bit {bit} of byte {place}");
            }
        }
        let checked = packed(&input, FrameInfo::new().content_checksum(true));
        let two = [&frame[..], &frame].concat();
        assert_eq!((open(&checked, 1 << 20, &mut output), open(&two, 1 << 20, &mut output)), (None, None));
    }

    #[test]
    fn only_a_frame_that_ends_behind_a_block_gets_an_end_mark() {
        let input = text(200_000);
        for options in 0..16 {
            let has = |bit: u8| options >> bit & 1 == 1;
            let info = FrameInfo::new()
                .block_size(BlockSize::Max64KB)
                .block_mode(if has(0) { BlockMode::Linked } else { BlockMode::Independent })
                .block_checksums(has(1))
                .content_checksum(has(2))
                .content_size(has(3).then_some(input.len() as u64));
            let frame = packed(&input, info);
            let blocks_end = frame.len() - if has(2) { 8 } else { 4 };

            for end in blocks_end..blocks_end + END_MARK.len() {
                assert!(Compression::Lz4.decompress(&frame[..end], input.len()).is_err(), "{options} {end}");
                let completed = with_end_mark(&frame[..end]).expect("the blocks are whole");
                assert!(Compression::Lz4.decompress(&completed, input.len()) == Ok(input.clone()), "{options} {end}");
            }
            assert_eq!(with_end_mark(&frame), None, "{options}");
            assert_eq!(with_end_mark(&frame[..blocks_end - 1]), None, "{options}");
        }
    }

    #[test]
    fn a_few_bytes_take_little_memory() {
        let frame = packed(b"abc", FrameInfo::new().block_size(BlockSize::Max4MB));
        let mut output = Vec::new();
        assert_eq!(open(&frame, 1 << 27, &mut output), Some(3));
        assert!(output.len() <= 10 * EXPANSION_MAX, "{}", output.len());
    }
}
