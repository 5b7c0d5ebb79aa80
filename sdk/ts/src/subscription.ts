// A subscription: the buffer between a connection and whoever receives, and the credit that fills it.
import { CancelledError, ClosedError, type FireError, InvalidError } from "./errors.js";
import { Deque } from "./deque.js";
import type { Fields, Header } from "./frames.js";
import type { ValueMap } from "./msgpack.js";
import { type Delivery, short } from "./message.js";
import { encodeOffset, type Offset } from "./offset.js";
import type { QueueRecord } from "./topology.js";

export interface SubscribeOptions {
  /**
   * How many unacknowledged messages the broker may have sent, with noAck how many unprocessed ones. It
   * bounds what the client buffers. Default: 100.
   */
  prefetch?: number | undefined;
  /** Messages count as acknowledged once they are sent. */
  noAck?: boolean | undefined;
  /** Refuses other consumers of the queue; a ServerError 405 when there are some. */
  exclusive?: boolean | undefined;
  /** The consumer's name for operators. Default: the broker chooses one. */
  tag?: string | undefined;
  /** Such as { "x-priority": 10 }. */
  args?: ValueMap | undefined;
  /** Where to start in a stream. Default: "next". Other queues refuse it and consumerName (406). */
  offset?: Offset | undefined;
  /** Starts a stream after the offset that commitOffset stored under this name, if there is one. */
  consumerName?: string | undefined;
  signal?: AbortSignal | undefined;
}

/** What a subscription needs of its client. @internal */
export interface Supply {
  grant(id: number, credit: number): void;
  giveBack(deliveries: Delivery[]): void;
  unsubscribe(s: Subscription, signal?: AbortSignal): Promise<void>;
}

const defaultPrefetch = 100;
// Awaiting a buffered message runs no I/O. After this long, a receiver waits for the event loop, so that the
// acks and heartbeats of a synchronous handler are sent, and signal listeners run. Browsers have no signals.
const yieldMillis = typeof setImmediate === "function" ? 1 : 20;

/** Runs fn in a later turn of the event loop. Browsers delay the timers of a background tab by a second. */
function afterIO(fn: () => void): void {
  if (typeof setImmediate === "function") {
    // Only the second one is certain to follow a poll for signals.
    setImmediate(() => setImmediate(fn));
    return;
  }
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    fn();
  };
  port2.postMessage(null);
}

type Waiter = { resolve: (d: Delivery | undefined) => void; reject: (e: unknown) => void };

/**
 * Subscription receives the messages of a queue, over reconnections. Credit is granted by itself: an
 * eighth of the prefetch each time that an eighth of it was settled or, with noAck, received.
 *
 *     for await (const message of subscription) {
 *       work(message.text());
 *       message.ack();
 *     }
 *
 * The loop ends when the subscription or the client is closed here, and throws a CancelledError when the
 * broker ends the subscription, or a ClosedError when the connection is lost for good. Leaving the loop
 * unsubscribes. Several loops may share a subscription; each message goes to one of them.
 */
export class Subscription implements AsyncIterable<Delivery> {
  /** Unique for the client. */
  readonly id: number;
  readonly prefetch: number;
  readonly noAck: boolean;
  readonly #queue: QueueRecord | string;
  readonly #asked: Fields<"subscribe">;
  readonly #supply: Supply;
  readonly #part: number;
  #buffer = new Deque<Delivery>();
  #waiters = new Set<Waiter>();
  #processed = 0; // since the last grant
  #nextOffset: number | undefined; // in a stream
  readonly #unsettledOffsets = new Map<number, number>(); // by tag, oldest first
  #streamId: number | bigint = 0;
  #state: "subscribing" | "active" | "leaving" = "subscribing";
  #servedAt = 0; // when a receiver last waited, in milliseconds
  #serveScheduled = false;
  #end: { error: FireError | undefined; own: boolean } | undefined;

  /** @internal */
  constructor(id: number, queue: QueueRecord | string, supply: Supply, o: SubscribeOptions) {
    const { prefetch = defaultPrefetch, noAck = false, exclusive = false, tag = "", args = {} } = o;
    if (!Number.isSafeInteger(prefetch) || prefetch < 1) throw new InvalidError("the prefetch must be a positive integer");
    this.id = id;
    this.prefetch = prefetch;
    this.noAck = noAck;
    this.#queue = queue;
    this.#asked = { sub: id, no_ack: noAck, exclusive, tag: short(tag, "the tag"), args };
    if (o.offset !== undefined) this.#asked.offset = encodeOffset(o.offset);
    if (o.consumerName !== undefined) this.#asked.name = short(o.consumerName, "the consumer name");
    this.#supply = supply;
    this.#part = Math.ceil(prefetch / 8);
  }

  /** The queue's name. It changes with a reconnection when the broker has chosen it. */
  get queue(): string {
    return typeof this.#queue === "string" ? this.#queue : this.#queue.name;
  }

  /**
   * Waits for a message; undefined when it was unsubscribed. Rejects with a CancelledError, a ClosedError
   * or the reason of the signal.
   */
  async receive({ signal }: { signal?: AbortSignal | undefined } = {}): Promise<Delivery | undefined> {
    signal?.throwIfAborted();
    let waiter: Waiter | undefined;
    const taken = this.#take((w) => (waiter = w));
    if (signal === undefined || waiter === undefined) return await taken;
    const { reject } = waiter;
    const abort = (): void => {
      this.#waiters.delete(waiter!);
      reject(signal.reason);
    };
    signal.addEventListener("abort", abort, { once: true });
    try {
      return await taken;
    } finally {
      signal.removeEventListener("abort", abort);
    }
  }

  /** Takes a message, or waits for one and says who waits. */
  #take(waits: (w: Waiter) => void): Promise<Delivery | undefined> {
    if (this.#end !== undefined && this.#buffer.length === 0) {
      return this.#end.error === undefined ? Promise.resolve(undefined) : Promise.reject(this.#end.error);
    }
    if (this.#serveScheduled || Math.abs(Date.now() - this.#servedAt) >= yieldMillis) this.#serveLater();
    else if (this.#buffer.length > 0) return Promise.resolve(this.#shift());
    return new Promise((resolve, reject) => {
      const waiter = { resolve, reject };
      this.#waiters.add(waiter);
      waits(waiter);
    });
  }

  #shift(): Delivery | undefined {
    if (this.noAck) this.processed();
    return this.#buffer.shift();
  }

  /** Hands buffered messages, and then the end, to the receivers that wait. */
  #serve(): void {
    for (const waiter of this.#waiters) {
      if (this.#buffer.length === 0 && this.#end === undefined) return;
      this.#waiters.delete(waiter);
      this.#servedAt = Date.now();
      if (this.#buffer.length > 0) waiter.resolve(this.#shift());
      else if (this.#end?.error === undefined) waiter.resolve(undefined);
      else waiter.reject(this.#end.error);
    }
  }

  #serveLater(): void {
    if (this.#serveScheduled) return;
    this.#serveScheduled = true;
    afterIO(() => {
      this.#serveScheduled = false;
      this.#serve();
    });
  }

  /**
   * Calls fn for each message, at most concurrency of them at the same time (1 unless given), until the
   * subscription ends as a loop over it would. When fn throws, no more are taken, and handle rejects with
   * that error once the calls that run are done.
   */
  async handle(fn: (d: Delivery) => unknown, { concurrency = 1, signal }: { concurrency?: number; signal?: AbortSignal } = {}): Promise<void> {
    signal?.throwIfAborted();
    const waiting = new Set<Waiter>();
    let failure: { error: unknown } | undefined;
    const stop = (error: unknown): void => {
      failure ??= { error };
      for (const w of waiting) {
        this.#waiters.delete(w);
        w.resolve(undefined);
      }
    };
    const abort = (): void => stop(signal!.reason);
    signal?.addEventListener("abort", abort, { once: true });
    const work = async (): Promise<void> => {
      while (failure === undefined) {
        let waiter: Waiter | undefined;
        const d = await this.#untilClosed(this.#take((w) => waiting.add((waiter = w))));
        if (waiter !== undefined) waiting.delete(waiter);
        if (d === undefined) return;
        await fn(d);
      }
    };
    await Promise.all(Array.from({ length: concurrency }, () => work().catch(stop)));
    signal?.removeEventListener("abort", abort);
    if (failure !== undefined) throw (failure as { error: unknown }).error;
  }

  [Symbol.asyncIterator](): AsyncIterator<Delivery, undefined> {
    const done = { done: true, value: undefined } as const;
    return {
      next: async () => {
        const value = await this.#untilClosed(this.receive());
        return value === undefined ? done : { done: false, value };
      },
      return: async () => {
        await this.unsubscribe();
        return done;
      },
    };
  }

  /** For loops: that the client was closed here is no error. */
  async #untilClosed(taken: Promise<Delivery | undefined>): Promise<Delivery | undefined> {
    try {
      return await taken;
    } catch (e) {
      if (this.#end?.own === true && e instanceof ClosedError) return undefined;
      throw e;
    }
  }

  /**
   * Ends the subscription. Messages that were not received yet go back to the queue, and that does not count
   * toward a delivery limit; with noAck they can still be received. Those that were may still be acknowledged.
   */
  async unsubscribe({ signal }: { signal?: AbortSignal | undefined } = {}): Promise<void> {
    if (this.#end === undefined) await this.#supply.unsubscribe(this, signal);
    else this.#supply.giveBack(this.discard()); // a cancellation by the broker keeps the buffer
  }

  // What is below is for the package alone.

  /** Whether a new connection must subscribe again. An unanswered request is resent by its caller. @internal */
  get resumable(): boolean {
    return this.#state === "active" && this.#end === undefined;
  }

  /** unsubscribe is sent. With noAck, the deliveries in transit must still be received. @internal */
  leave(): void {
    this.#state = "leaving";
    if (!this.noAck) this.finish(undefined);
  }

  /** Removes and returns the buffered messages that the broker can deliver again. @internal */
  discard(): Delivery[] {
    return this.noAck ? [] : this.#buffer.drain();
  }

  /** The request on a new connection. Its credit is the prefetch, less what is buffered still. @internal */
  get fields(): Fields<"subscribe"> {
    this.#processed = 0;
    // The stored offset of a name would take precedence.
    const resume = this.#nextOffset === undefined ? {} : { offset: this.#nextOffset, name: "" };
    return { ...this.#asked, ...resume, stream_id: this.#streamId, queue: this.queue, credit: this.prefetch - this.#buffer.length };
  }

  /** Records where a stream subscription starts. @internal */
  started({ offset, stream_id }: Header<"ok">): void {
    if (this.#state === "subscribing") this.#state = "active";
    this.#streamId = stream_id;
    if (offset !== undefined) this.#nextOffset ??= Number(offset);
  }

  /** @internal */
  settled(tag: number): void {
    this.#unsettledOffsets.delete(tag);
    this.processed();
  }

  /** @internal */
  deliver(d: Delivery): void {
    if (d.offset !== undefined) {
      this.#nextOffset = d.offset + 1;
      if (!this.noAck) this.#unsettledOffsets.set(d.tag, d.offset);
    }
    if (this.#end !== undefined) return this.#supply.giveBack([d]);
    this.#buffer.push(d);
    if (!this.#serveScheduled) this.#serve();
  }

  /** A delivery was settled or, with noAck, received. @internal */
  processed(): void {
    if (++this.#processed < this.#part || this.#end !== undefined) return;
    this.#supply.grant(this.id, this.#processed);
    this.#processed = 0;
  }

  /** The connection is lost. What nobody has received is delivered again; with noAck it is not. @internal */
  disconnected(): void {
    const [oldest = this.#nextOffset] = this.#unsettledOffsets.values(); // a stream does not redeliver
    this.#nextOffset = oldest;
    this.#unsettledOffsets.clear();
    this.#processed = 0;
    this.discard();
  }

  /** Ends it: with an error, or quietly when it was unsubscribed. own: the client was closed here. @internal */
  finish(error: FireError | undefined, own = false): void {
    if (this.#end !== undefined) return;
    this.#end = { error, own };
    if (!(error instanceof CancelledError)) this.#supply.giveBack(this.discard());
    this.#serve();
  }
}
