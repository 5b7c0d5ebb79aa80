// Compression for Node.js: one Zstandard stream for each direction of a connection. The streams of
// node:zlib are asynchronous, so uncompressed frames share their queues to keep the order.
import type { Transform } from "node:stream";
import { setImmediate } from "node:timers/promises";
import zlib from "node:zlib";

import { Deque } from "./deque.js";
import { appendFrame, decodeFrame, Op, ProtocolError, Splitter } from "./frames.js";
import { Writer } from "./msgpack.js";
import { type Compress, type CompressedTransport, type FrameReceiver, highWater, type Transport } from "./transport.js";

const windowLog = 16;
const limit = 65_536; // bytes of a compressed frame, and of its expansion
const batchSize = 64_512; // leaves room for incompressible input
const minInput = 48; // fewer bytes, such as a single ack, gain less than the framing costs
const neverCompressed = new Set<number>([Op.hello, Op.auth, Op.update_secret, Op.compressed]);

export const zstd: Compress = (...args) => new ZstdTransport(...args);

/** One direction. It converts one input at a time, and stops as soon as the output exceeds the limit. */
class Codec {
  readonly #stream: Transform;
  #output: Buffer[] = [];
  #size = 0;

  constructor(stream: Transform, fail: (reason: string) => void) {
    this.#stream = stream;
    stream.on("error", (e) => fail(`invalid zstd stream: ${e.message}`));
    stream.on("end", () => fail("the zstd stream has ended"));
    stream.on("data", (chunk: Buffer) => {
      this.#size += chunk.length;
      if (this.#size > limit) fail(`a compressed frame expands to more than ${limit} bytes`);
      else this.#output.push(chunk);
    });
  }

  /** Never resolves after a failure or destroy, which ends the caller's loop. */
  convert(input: Uint8Array): Promise<Uint8Array> {
    return new Promise((resolve) => {
      this.#stream.write(input, (error) => {
        while (this.#stream.read() !== null) continue; // emits "data" for output that is still buffered
        if (error || this.#stream.destroyed) return;
        const output = Buffer.concat(this.#output);
        this.#output = [];
        this.#size = 0;
        // Not as a Buffer, whose slice is no copy.
        resolve(new Uint8Array(output.buffer, output.byteOffset, output.length));
      });
    });
  }

  destroy(): void {
    this.#stream.destroy();
  }
}

class ZstdTransport implements CompressedTransport {
  readonly stream = true; // the Zstandard stream has the lengths, also over WebSocket
  readonly #inner: Transport;
  readonly #receiver: FrameReceiver;
  readonly #encoder: Codec;
  readonly #decoder: Codec;
  readonly #splitter = new Splitter();
  readonly #writer = new Writer();
  readonly #output = new Deque<Uint8Array>();
  readonly #input = new Deque<Uint8Array>();
  // Both include the frames in progress, so a direction's loop runs while its count is above 0.
  #outputBytes = 0;
  #inputBytes = 0;
  #afterInput: (() => void) | undefined;
  #state: "open" | "ending" | "destroyed" = "open";

  constructor(inner: Transport, receiver: FrameReceiver, frameLimit: number) {
    this.#inner = inner;
    this.#receiver = receiver;
    this.#splitter.limit = frameLimit;
    const { ZSTD_e_flush, ZSTD_c_windowLog, ZSTD_d_windowLogMax } = zlib.constants;
    const options = { flush: ZSTD_e_flush, chunkSize: 2 * limit };
    const fail = (reason: string): void => receiver.failed(new ProtocolError(reason));
    this.#encoder = new Codec(zlib.createZstdCompress({ ...options, params: { [ZSTD_c_windowLog]: windowLog } }), fail);
    this.#decoder = new Codec(zlib.createZstdDecompress({ ...options, params: { [ZSTD_d_windowLogMax]: windowLog } }), fail);
  }

  get buffered(): number {
    return this.#outputBytes + this.#inner.buffered;
  }

  write(frame: Uint8Array): void {
    if (this.#outputBytes === 0) void this.#send();
    this.#output.push(Buffer.from(frame));
    this.#outputBytes += frame.length;
  }

  async #send(): Promise<void> {
    await setImmediate(); // the frames of one turn of the event loop are compressed together
    if (this.#state === "destroyed") return;
    const compressible = (frame: Uint8Array | undefined): boolean => frame !== undefined && !neverCompressed.has(frame[4]!);
    while (this.#output.length > 0) {
      const run = [this.#output.shift()!];
      while (compressible(run[0]) && compressible(this.#output.at(0))) run.push(this.#output.shift()!);
      const bytes = Buffer.concat(run);
      if (compressible(run[0]) && bytes.length >= minInput) await this.#sendCompressed(bytes);
      else for (const frame of run) this.#inner.write(this.#inner.stream ? frame : frame.subarray(4));
      this.#outputBytes -= bytes.length;
      if (this.#outputBytes > 0) this.#receiver.drained(); // steady acks must not hold back publishes
    }
    if (this.#state === "ending") this.end();
    else this.#receiver.drained();
  }

  async #sendCompressed(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length; at += batchSize) {
      const payload = await this.#encoder.convert(bytes.subarray(at, at + batchSize));
      this.#writer.reset();
      appendFrame(this.#writer, "compressed", {}, payload, this.#inner.stream);
      this.#inner.write(this.#writer.written());
    }
  }

  receive(frame: Uint8Array): void {
    if (this.#state !== "open") return;
    const idle = this.#inputBytes === 0;
    this.#input.push(frame.slice());
    this.#inputBytes += frame.length;
    if (this.#inputBytes > highWater) this.#inner.pause?.();
    if (idle) this.#expand().catch((e: unknown) => this.#receiver.failed(e));
  }

  async #expand(): Promise<void> {
    while (this.#input.length > 0) {
      const frame = this.#input.shift()!;
      if (frame[0] === Op.compressed) {
        if (frame.length > limit) throw new ProtocolError(`a compressed frame exceeds ${limit} bytes`);
        this.#splitter.push(await this.#decoder.convert(decodeFrame(frame)!.payload), (inner) => {
          if (neverCompressed.has(inner[0]!)) throw new ProtocolError(`op ${inner[0]} must not be compressed`);
          this.#receiver.frame(inner);
        });
      } else {
        if (this.#splitter.incomplete) throw new ProtocolError("an uncompressed frame interrupts a split frame");
        this.#receiver.frame(frame);
      }
      this.#inputBytes -= frame.length;
    }
    this.#inner.resume?.();
    this.#afterInput?.();
  }

  afterInput(fn: () => void): void {
    if (this.#inputBytes === 0) fn();
    else this.#afterInput = fn;
  }

  end(): void {
    this.#state = "ending";
    this.#decoder.destroy();
    if (this.#outputBytes > 0) return; // #send calls end again
    this.#encoder.destroy();
    this.#inner.resume?.();
    this.#inner.end();
  }

  destroy(): void {
    this.#state = "destroyed";
    this.#decoder.destroy();
    this.#encoder.destroy();
    this.#inner.destroy();
  }
}
