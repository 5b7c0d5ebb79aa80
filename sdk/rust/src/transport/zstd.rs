//! The capability `zstd`: one Zstandard stream per direction, carried in `compressed` frames.

use bytes::BytesMut;
use zstd_safe::zstd_sys::ZSTD_EndDirective::ZSTD_e_flush;
use zstd_safe::{CCtx, CParameter, DCtx, DParameter, InBuffer, OutBuffer};

use crate::error::Error;
use crate::wire::{self, op, Frame};

const WINDOW_LOG: u32 = 16;
/// Limits both the `len` of a compressed frame and its expanded content.
const MAX_SIZE: usize = 64 << 10;
/// The op and `hlen`, which `len` includes.
const OVERHEAD: usize = 5;
/// Leaves room for what Zstandard adds to incompressible input.
const BATCH: usize = MAX_SIZE - 1024;
/// Less input, such as a single ack, cannot gain what the framing costs.
const MIN_INPUT: usize = 48;
/// The size of a block header, which the decoder asks for after a complete block.
const BLOCK_HEADER: usize = 3;

fn failure(code: zstd_safe::ErrorCode) -> Error {
    Error::protocol(format!("zstd: {}", zstd_safe::get_error_name(code)))
}

pub(super) struct Compressor {
    context: CCtx<'static>,
    /// Whole frames. `input[..done]` has been sent, and `input[done..end]` may be compressed.
    input: Vec<u8>,
    done: usize,
    end: usize,
    payload: Vec<u8>,
}

impl Compressor {
    pub(super) fn new() -> Result<Self, Error> {
        let mut context = CCtx::create();
        context.set_parameter(CParameter::CompressionLevel(1)).map_err(failure)?;
        context.set_parameter(CParameter::WindowLog(WINDOW_LOG)).map_err(failure)?;
        Ok(Compressor { context, input: Vec::new(), done: 0, end: 0, payload: vec![0; MAX_SIZE - OVERHEAD] })
    }

    /// Returns the empty buffer for the next frames.
    pub(super) fn rewind(&mut self) -> &mut Vec<u8> {
        debug_assert_eq!(self.done, self.input.len(), "BUG: unsent input");
        self.done = 0;
        self.end = 0;
        self.input.clear();
        &mut self.input
    }

    /// Appends about one batch of input to `out`, so that a large message does not hold the thread.
    pub(super) fn next_batch(&mut self, out: &mut Vec<u8>) -> Result<(), Error> {
        let stop = self.input.len().min(self.done + BATCH);
        while self.done < stop {
            // The connection's own ops include all that carry a secret.
            while self.end < stop && self.input.len() >= MIN_INPUT && self.input[self.end + 4] >= op::DECLARE_EXCHANGE {
                self.skip_frame();
            }
            if self.done < self.end {
                self.compress(self.end.min(stop), out)?;
            } else {
                self.skip_frame();
                out.extend_from_slice(&self.input[self.done..self.end]);
                self.done = self.end;
            }
        }
        Ok(())
    }

    fn skip_frame(&mut self) {
        self.end += 4 + bytes::Buf::get_u32(&mut &self.input[self.end..]) as usize;
    }

    fn compress(&mut self, stop: usize, out: &mut Vec<u8>) -> Result<(), Error> {
        let mut input = InBuffer::around(&self.input[self.done..stop]);
        let mut payload = OutBuffer::around(&mut self.payload[..]);
        let unflushed = self.context.compress_stream2(&mut payload, &mut input, ZSTD_e_flush).map_err(failure)?;
        debug_assert_eq!(unflushed, 0, "BUG: a batch exceeds its frame");
        out.extend_from_slice(&((OVERHEAD + payload.pos()) as u32).to_be_bytes());
        out.extend_from_slice(&[op::COMPRESSED, 0, 0, 0, 0]);
        out.extend_from_slice(payload.as_slice());
        self.done = stop;
        Ok(())
    }
}

pub(super) struct Decompressor {
    context: DCtx<'static>,
    /// One byte longer than the limit, to detect an excess.
    output: Vec<u8>,
    expanded: BytesMut,
}

impl Decompressor {
    pub(super) fn new() -> Result<Self, Error> {
        let mut context = DCtx::create();
        context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG)).map_err(failure)?;
        Ok(Decompressor { context, output: vec![0; MAX_SIZE + 1], expanded: BytesMut::new() })
    }

    /// Returns the next ordinary frame. Its `len` is checked before more of it is expanded.
    pub(super) fn next(
        &mut self,
        limit: usize,
        mut received: impl FnMut() -> Result<Option<Frame>, Error>,
    ) -> Result<Option<Frame>, Error> {
        loop {
            if let Some(frame) = wire::next_frame(&mut self.expanded, limit)? {
                if matches!(frame.op, op::HELLO | op::AUTH | op::UPDATE_SECRET | op::COMPRESSED) {
                    return Err(Error::protocol(format!("op {:#04x} must not be compressed", frame.op)));
                }
                return Ok(Some(frame));
            }
            match received()? {
                Some(frame) if frame.op == op::COMPRESSED => self.expand(&frame)?,
                Some(_) if !self.expanded.is_empty() => {
                    return Err(Error::protocol("an uncompressed frame interrupts a compressed one"))
                }
                other => return Ok(other),
            }
        }
    }

    fn expand(&mut self, frame: &Frame) -> Result<(), Error> {
        wire::check_len(OVERHEAD + frame.header.len() + frame.payload.len(), MAX_SIZE)?;
        let mut input = InBuffer::around(&frame.payload);
        let mut output = OutBuffer::around(&mut self.output[..]);
        let wanted = self.context.decompress_stream(&mut output, &mut input).map_err(failure)?;
        if output.pos() > MAX_SIZE {
            return Err(Error::protocol(format!("a compressed frame expands to more than {MAX_SIZE} bytes")));
        }
        if wanted != BLOCK_HEADER {
            return Err(Error::protocol("a compressed frame ends within a block, or ends the stream"));
        }
        self.expanded.extend_from_slice(output.as_slice());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(input: &[u8]) -> Result<Vec<Frame>, Error> {
        let mut input = BytesMut::from(input);
        let mut decompressor = Decompressor::new()?;
        let mut received = || wire::next_frame(&mut input, wire::MAX_DELIVERY);
        std::iter::from_fn(|| decompressor.next(wire::MAX_DELIVERY, &mut received).transpose()).collect()
    }

    fn split(frames: &[u8]) -> Vec<Frame> {
        let mut frames = BytesMut::from(frames);
        std::iter::from_fn(|| wire::next_frame(&mut frames, wire::MAX_DELIVERY).unwrap()).collect()
    }

    #[test]
    fn vectors() {
        let vectors: Vec<serde_json::Value> = serde_json::from_str(include_str!("../../testdata/zstd.json")).unwrap();
        for vector in vectors {
            let hex = |key: &str| Some(data_encoding::HEXLOWER.decode(vector[key].as_str()?.as_bytes()).unwrap());
            assert_eq!(expand(&hex("input").unwrap()).ok(), hex("frames").as_deref().map(split), "{}", vector["name"]);
        }
    }

    #[test]
    fn a_payload_must_end_with_a_block() {
        let stream = b"\x28\xb5\x2f\xfd\x00\x30\x48\x00\x00\x00\x00\x00\x05\x03\x00\x00\x00\x00"; // a ping
        for size in 7..=stream.len() {
            let mut input = Vec::new();
            wire::Encoder::new(&mut input, op::COMPRESSED).end(&stream[..size]);
            assert_eq!(expand(&input).is_ok(), size == stream.len(), "{size}");
        }
    }

    #[test]
    fn a_secret_between_split_frames_is_not_compressed() {
        let mut frames = Vec::new();
        for op in [op::PUBLISH, op::UPDATE_SECRET, op::PUBLISH] {
            wire::Encoder::new(&mut frames, op).end(&[7; BATCH]);
        }
        let mut compressor = Compressor::new().unwrap();
        compressor.rewind().clone_from(&frames);
        let mut out = Vec::new();
        while compressor.done < frames.len() {
            compressor.next_batch(&mut out).unwrap();
        }
        let ops: Vec<u8> = split(&out).iter().map(|frame| frame.op).collect();
        assert_eq!(ops, [op::COMPRESSED, op::COMPRESSED, op::UPDATE_SECRET, op::COMPRESSED, op::COMPRESSED]);
        assert_eq!(expand(&out).unwrap(), split(&frames));
    }
}
