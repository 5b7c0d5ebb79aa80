// What a connection needs of the network. Node.js has streams and WebSockets, browsers WebSockets alone.
import type { Address } from "./url.js";

/** One open, or opening, way to the broker. */
export interface Transport {
  /** Whether frames carry their length, and the bytes that come may be cut anywhere. */
  readonly stream: boolean;
  /** Sends bytes, one frame at a time. They may be overwritten afterwards. */
  write(bytes: Uint8Array): void;
  /** Bytes that were written and have not left. */
  readonly buffered: number;
  /** Stops reading until resume. Browsers cannot. */
  pause?(): void;
  resume?(): void;
  /** Closes once everything has left. Nothing is reported after it. */
  end(): void;
  /** Closes at once. Nothing is reported after it. */
  destroy(): void;
}

/** Who hears of a transport. */
export interface Receiver {
  /** Bytes may be written from now on. */
  opened(): void;
  /** Bytes of a stream, or one message. They may be overwritten after the call. */
  received(bytes: Uint8Array): void;
  /** A part of a message has arrived. */
  progressed(): void;
  /** Fewer bytes are buffered than highWater, after there were more. */
  drained(): void;
  /** It is over; comes once, also when it never opened. */
  closed(reason: string, cause?: unknown): void;
}

export type Dial = (address: Address, receiver: Receiver) => Transport;

/** Wraps a transport after welcome, and compresses the frames that are written to it. */
export interface CompressedTransport extends Transport {
  /** Takes each incoming frame, without its length. */
  receive(frame: Uint8Array): void;
  /** Calls fn once the receiver has all frames that have arrived. */
  afterInput(fn: () => void): void;
}

export interface FrameReceiver {
  /** An expanded or uncompressed frame, without its length. */
  frame(frame: Uint8Array): void;
  drained(): void;
  /** The input is invalid, or frame has thrown. The receiver must destroy the transport. */
  failed(error: unknown): void;
}

export type Compress = (inner: Transport, receiver: FrameReceiver, frameLimit: number) => CompressedTransport;

/** Publishes wait while a transport buffers more than this. */
export const highWater = 1 << 20;
