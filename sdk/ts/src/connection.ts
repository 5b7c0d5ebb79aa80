// One connection: hello and welcome, requests and their answers, heartbeats, the goodbye. It knows nothing
// of publishes and subscriptions but their frames, and does not come back once it is lost.
import { ClosedError, FireError, FullError, ServerError, TimeoutError } from "./errors.js";
import { appendFrame, decodeFrame, type Fields, type Frame, type Header, maxDelivery, type OpName, ProtocolError, Splitter } from "./frames.js";
import { usesScram } from "./login.js";
import { Writer } from "./msgpack.js";
import { Scram, unverified } from "./scram.js";
import { type Compress, type CompressedTransport, type Dial, highWater, type Transport } from "./transport.js";
import type { Address } from "./url.js";
import { version } from "./version.js";

/** The answer to a request; get_ok is one to get alone. Its payload is to be used at once. */
export type Answer = Extract<Frame, { op: "ok" | "get_ok" }>;

export type Request =
  | "declare_exchange"
  | "delete_exchange"
  | "declare_queue"
  | "delete_queue"
  | "purge_queue"
  | "bind"
  | "unbind"
  | "commit_offset"
  | "update_secret"
  | "subscribe"
  | "unsubscribe"
  | "get";

/** Who hears of what comes without having been asked for. */
export interface Handler {
  frame(frame: Frame): void;
  /** More may be published. */
  drained(): void;
  /** The connection is over, for whatever reason but destroy; comes once, after welcome. */
  lost(error: FireError): void;
}

export interface Hello {
  readonly name: string;
  readonly heartbeat: number; // seconds, 0 for none
  readonly timeout: number; // milliseconds until welcome
  readonly compress: Compress | undefined; // set to ask for zstd
}

const maxRequests = 65_536; // that wait for an answer; beyond it the caller gets a FullError
const maxHeld = 10_000; // tags that fit in a header
const goodbyeMillis = 5_000;
const language = "typescript";

/** small is a number that has to be one: no broker counts to 2^53. */
export function small(n: number | bigint): number {
  if (typeof n === "bigint") throw new ProtocolError(`the number ${n} is too large`);
  return n;
}

export class Connection {
  readonly #socket: Transport;
  #transport: Transport; // #socket, or #compressed once it is negotiated
  #compressed: CompressedTransport | undefined;
  readonly #compress: Compress | undefined;
  readonly #scram: Scram | undefined;
  readonly #handler: Handler;
  readonly #splitter = new Splitter();
  readonly #writer = new Writer();
  readonly #requests = new Map<number, { op: Request; done: (a: Answer) => void; fail: (e: Error) => void }>();
  #rid = 0;
  #welcome: Header<"welcome"> | undefined;
  #opening: { resolve: () => void; reject: (e: FireError) => void } | undefined;
  #over: FireError | undefined; // why nothing can be sent any more
  #failure: FireError | undefined; // what a fatal error or a close said
  #leaving: (() => void) | undefined; // close waits
  #ended = false; // the transport closes by itself
  #sentAt = 0; // milliseconds
  #silentBeats = 0; // counting these instead of time avoids a false timeout after the event loop was blocked
  #heart: ReturnType<typeof setInterval> | undefined;

  /** open connects and says hello. */
  static async open(dial: Dial, address: Address, hello: Hello, handler: Handler, signal?: AbortSignal): Promise<Connection> {
    signal?.throwIfAborted();
    let connection: Connection | undefined;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let abort: (() => void) | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        const c = (connection = new Connection(dial, address, hello, handler, { resolve, reject }));
        timer = setTimeout(() => c.#fail(new TimeoutError(`the broker did not answer in ${hello.timeout} ms`)), hello.timeout);
        abort = () => {
          c.destroy();
          reject(signal!.reason);
        };
        signal?.addEventListener("abort", abort, { once: true });
      });
      return connection!;
    } finally {
      clearTimeout(timer);
      if (abort !== undefined) signal?.removeEventListener("abort", abort);
    }
  }

  private constructor(dial: Dial, address: Address, hello: Hello, handler: Handler, opening: { resolve: () => void; reject: (e: FireError) => void }) {
    this.#handler = handler;
    this.#opening = opening;
    this.#compress = hello.compress;
    if (usesScram(address)) this.#scram = new Scram(address.auth!, address.user, address.password);
    this.#transport = this.#socket = dial(address, {
      opened: () => {
        const client: Record<string, string> = { name: "firemq-ts", version, lang: language };
        if (hello.name !== "") client["connection_name"] = hello.name;
        const caps = ["streams", "release", "flow-permits", "stream-id", "utf8"];
        if (this.#scram !== undefined) caps.push("scram");
        if (this.#compress !== undefined) caps.push("zstd");
        this.send("hello", {
          ver: 1,
          vhost: address.vhost,
          auth: this.#scram?.hello ?? { mech: "plain", user: address.user, pass: address.password },
          heartbeat: hello.heartbeat,
          client,
          caps,
          max_delivery: maxDelivery,
        });
      },
      received: (bytes) => this.#guarded(() => this.#receive(bytes)),
      progressed: () => (this.#silentBeats = 0),
      drained: () => this.#drained(),
      closed: (reason, cause) => {
        const fail = (): void => this.#fail(new ClosedError(reason, cause));
        // The last frames can contain confirms, or the broker's reason.
        if (this.#compressed === undefined) fail();
        else this.#compressed.afterInput(fail);
      },
    });
  }

  get compressed(): boolean {
    return this.#compressed !== undefined;
  }

  /** The longest frame that the broker takes. */
  get maxFrame(): number {
    return small(this.#welcome!.max_frame);
  }

  /** Whether the broker supports streams. */
  get hasStreams(): boolean {
    return this.#welcome!.caps.includes("streams");
  }

  /** The name of the connection in the broker's management. */
  get id(): string {
    return this.#welcome!.conn_id;
  }

  /** The heartbeat that was agreed on, in seconds. */
  get heartbeat(): number {
    return small(this.#welcome!.heartbeat);
  }

  /** Whether a publish may be sent now. */
  get writable(): boolean {
    return this.#over === undefined && this.#transport.buffered < highWater;
  }

  get stream(): boolean {
    return this.#transport.stream;
  }

  /** Sends a frame that has no answer. On a connection that is over it does nothing. */
  send<N extends OpName>(op: N, fields: Fields<N>): void {
    if (this.#over !== undefined) return;
    this.#writer.reset();
    appendFrame(this.#writer, op, fields, undefined, this.stream);
    this.write(this.#writer.written());
  }

  /** Sends bytes that are a whole frame. */
  write(frame: Uint8Array): void {
    if (this.#over !== undefined) return;
    this.#sentAt = Date.now();
    this.#transport.write(frame);
  }

  /**
   * Sends a request, before it returns, so that requests and publishes keep their order. done gets its
   * answer before any other frame is handled; fail gets a ServerError, or Lost when the connection is.
   */
  request<N extends Request>(op: N, fields: Omit<Fields<N>, "rid">, done: (a: Answer) => void, fail: (e: Error) => void): void {
    if (this.#over !== undefined) return fail(new Lost(this.#over));
    if (this.#requests.size >= maxRequests && op !== "unsubscribe") return fail(new FullError(`${maxRequests} requests are awaiting a response`));
    const rid = ++this.#rid;
    this.send(op, { ...fields, rid } as Fields<N>);
    this.#requests.set(rid, { op, done, fail });
  }

  /** Whether a request of one of these ops has no response yet. */
  awaits(...ops: Request[]): boolean {
    return [...this.#requests.values()].some(({ op }) => ops.includes(op));
  }

  /**
   * Sends close and waits for the broker's, for up to five seconds. held are the unsettled deliveries that the
   * application has received. The others do not count toward a delivery limit.
   */
  async close(held: number[]): Promise<void> {
    if (this.#over !== undefined) return;
    this.send("close", held.length <= maxHeld ? { code: 200, release: true, held } : { code: 200 });
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, goodbyeMillis);
      this.#leaving = () => {
        clearTimeout(timer);
        resolve();
      };
    });
    this.destroy();
  }

  /** Closes at once and tells nobody but those who wait for an answer. */
  destroy(): void {
    if (this.#over !== undefined) return;
    this.#opening = undefined;
    this.#end(new ClosedError(), () => {});
  }

  #guarded(work: () => void): void {
    try {
      work();
    } catch (e) {
      this.#violated(e);
    }
  }

  #violated(e: unknown): void {
    if (!(e instanceof ProtocolError)) throw e;
    this.#fail(new ClosedError(`protocol violation by the broker: ${e.message}`, e));
  }

  #drained(): void {
    if (this.#over === undefined) this.#guarded(() => this.#handler.drained());
  }

  #receive(bytes: Uint8Array): void {
    this.#silentBeats = 0;
    if (this.#socket.stream) {
      this.#splitter.push(bytes, (frame) => this.#arrived(frame));
      return;
    }
    if (bytes.length > this.#splitter.limit) throw new ProtocolError(`a frame of ${bytes.length} bytes, with a limit of ${this.#splitter.limit}`);
    this.#arrived(bytes);
  }

  #arrived(frame: Uint8Array): void {
    if (this.#compressed === undefined) this.#frame(frame);
    else this.#compressed.receive(frame);
  }

  #frame(bytes: Uint8Array): void {
    if (this.#over !== undefined) return;
    const frame = decodeFrame(bytes);
    if (frame === undefined) return; // of a later version
    switch (frame.op) {
      case "welcome":
        return this.#welcomed(frame.header);
      case "auth":
        return this.#challenged(frame.header.data);
      case "ping":
        return this.send("pong", {});
      case "pong":
        return;
      case "close":
        return this.#goodbye(frame.header);
      case "ok":
      case "get_ok":
        return this.#answer(frame);
      case "error": {
        const { rid, code, msg, fatal } = frame.header;
        const error = new ServerError(msg, small(code), fatal);
        if (fatal) return this.#fail((this.#failure = error));
        const request = this.#requests.get(small(rid));
        if (request === undefined) return this.#handler.frame(frame);
        this.#requests.delete(small(rid));
        return request.fail(error);
      }
      default:
        if (this.#welcome === undefined) throw new ProtocolError(`a ${frame.op} frame before welcome`);
        if (this.#leaving === undefined) this.#handler.frame(frame);
    }
  }

  #challenged(challenge: string): void {
    if (this.#welcome !== undefined) return;
    this.#scram?.respond(challenge).then(
      (data) => this.send("auth", { data }),
      (e: unknown) => this.#fail(e instanceof FireError ? e : new ClosedError("cannot compute the SCRAM proof", e)),
    );
  }

  #welcomed(welcome: Header<"welcome">): void {
    if (this.#welcome !== undefined) throw new ProtocolError("a second welcome");
    if (welcome.ver !== 1) throw new ProtocolError(`the broker speaks version ${welcome.ver}`);
    if (this.#scram?.verify(welcome.auth) === false) return this.#fail(unverified());
    this.#welcome = welcome;
    this.#splitter.limit = Math.max(this.maxFrame, maxDelivery);
    if (this.#compress !== undefined && welcome.caps.includes("zstd")) {
      this.#transport = this.#compressed = this.#compress(
        this.#socket,
        { frame: (frame) => this.#frame(frame), drained: () => this.#drained(), failed: (e) => this.#violated(e) },
        this.#splitter.limit,
      );
    }
    const h = this.heartbeat * 1000;
    if (h > 0) this.#heart = setInterval(() => this.#beat(h), h / 4);
    this.#opening?.resolve();
    this.#opening = undefined;
  }

  #beat(h: number): void {
    const now = Date.now();
    this.#silentBeats++;
    if (this.#silentBeats > 8) this.#fail(new ClosedError(`the broker was silent for ${(2 * h) / 1000} seconds`));
    else if (now - this.#sentAt >= h / 2) this.send("ping", {});
  }

  #goodbye({ code, msg }: Header<"close">): void {
    if (this.#leaving !== undefined) return this.#leaving();
    this.send("close", { code: 200, msg: "" });
    this.#ended = true;
    this.#transport.end();
    this.#fail(new ClosedError(msg === "" ? "the broker closed the connection" : msg, new ServerError(msg, small(code), true)));
  }

  #answer(answer: Answer): void {
    const rid = small(answer.header.rid);
    const request = this.#requests.get(rid);
    if (request === undefined) throw new ProtocolError(`response to unknown request ${rid}`);
    if (answer.op === "get_ok" && request.op !== "get") throw new ProtocolError(`get_ok answers ${request.op}`);
    this.#requests.delete(rid);
    request.done(answer);
  }

  /** The connection is lost. The first reason counts. */
  #fail(error: FireError): void {
    if (this.#over !== undefined) return;
    const opening = this.#opening;
    this.#opening = undefined;
    this.#end(this.#failure ?? error, (e) => {
      if (opening !== undefined) opening.reject(e);
      else if (this.#leaving !== undefined) this.#leaving();
      else this.#handler.lost(e);
    });
  }

  /** Ends it, and tells those who wait for an answer last: they may ask for another connection at once. */
  #end(error: FireError, tell: (e: FireError) => void): void {
    this.#over = error;
    clearInterval(this.#heart);
    if (!this.#ended) this.#transport.destroy();
    tell(error);
    const requests = [...this.#requests.values()];
    this.#requests.clear();
    for (const { fail } of requests) fail(new Lost(error));
  }
}

/** Lost is what requests get whose answer can't come any more. It never leaves the package. */
export class Lost extends Error {
  constructor(override readonly cause: FireError) {
    super(cause.message);
  }
}
