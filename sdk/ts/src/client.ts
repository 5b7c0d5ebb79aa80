// The client: what users call, and what survives the loss of a connection.
import { type Answer, Connection, Lost, type Request, small } from "./connection.js";
import { Deque } from "./deque.js";
import { CancelledError, ClosedError, FireError, FullError, InvalidError, NackedError, ServerError, UnroutableError } from "./errors.js";
import { beginFrame, endFrame, endHeader, type Fields, type Frame, type Header, Op, ProtocolError } from "./frames.js";
import { type LoginOptions, loginOptions, usesScram } from "./login.js";
import { type Body, Delivery, type Message, type PublishOptions, resolveAliases, short, spell, type Spelt } from "./message.js";
import { FormatError, type ValueMap, Writer } from "./msgpack.js";
import { checkOffset } from "./offset.js";
import { Recovery } from "./recovery.js";
import { type SubscribeOptions, Subscription } from "./subscription.js";
import { type QueueRecord, Topology } from "./topology.js";
import type { Compress, Dial } from "./transport.js";
import { type Address, parseURLs } from "./url.js";

export interface ReconnectOptions {
  /** The first pause before an attempt, in milliseconds. Each is twice as long as the one before. Default: 100. */
  minDelay?: number | undefined;
  /** The longest pause, in milliseconds. Default: 5000. */
  maxDelay?: number | undefined;
  /** Attempts before the client is closed. Default: no end. */
  maxAttempts?: number | undefined;
  /** How long calls wait for a connection before they fail with a ClosedError, in milliseconds. Default: 30000. */
  wait?: number | undefined;
}

export interface ConnectOptions extends LoginOptions {
  /** Shown to the broker's operators. */
  name?: string | undefined;
  /** The heartbeat to ask for, in seconds; 0 for none. A connection that is silent for two is lost. Default: 30. */
  heartbeat?: number | undefined;
  /** How long connecting may take, in milliseconds. Several hosts share it. Default: 10000. */
  timeout?: number | undefined;
  /** How a connection that is lost comes back; false: the client is closed instead. */
  reconnect?: ReconnectOptions | false | undefined;
  /** How many publishes may wait for their confirm. Further ones fail with a FullError. Default: 65536. */
  maxPendingMessages?: number | undefined;
  /** How many bytes they may have together. Default: 64 MiB. */
  maxPendingBytes?: number | undefined;
  /**
   * Receives errors that belong to no call: an unknown delivery tag, or a login or an object that the broker
   * refuses after a reconnection. Default: console.warn.
   */
  onError?: ((error: FireError) => void) | undefined;
  /** Is told when the broker asks publishers to pause, and to go on. The client obeys by itself. */
  onFlow?: ((paused: boolean) => void) | undefined;
  /** Is told why the connection was lost. */
  onDisconnect?: ((error: FireError) => void) | undefined;
  /** Is told that the connection is back. An object that is locked or missing is restored later. */
  onReconnect?: (() => void) | undefined;
  /** Gives up connecting. It has no effect later. */
  signal?: AbortSignal | undefined;
}

interface Call {
  /** Gives up waiting for the answer. What was asked for may happen nevertheless. */
  signal?: AbortSignal | undefined;
}

export interface ExchangeOptions extends Call {
  /** Whether it is declared as durable. The broker keeps either kind by default. Default: true. */
  durable?: boolean | undefined;
  /** Deletes it with its last binding. */
  autoDelete?: boolean | undefined;
  /** Nobody can publish to it directly. */
  internal?: boolean | undefined;
  /** Only checks that it exists. */
  passive?: boolean | undefined;
  args?: ValueMap | undefined;
}

export interface QueueOptions extends Call {
  /** Whether it survives a restart of the broker. Default: true, and false for an exclusive queue. */
  durable?: boolean | undefined;
  /** Used by this client alone, and deleted with its connection. */
  exclusive?: boolean | undefined;
  /** Deletes it with its last subscription. */
  autoDelete?: boolean | undefined;
  /** Only checks that it exists. */
  passive?: boolean | undefined;
  /** Arguments with RabbitMQ's names, such as { "x-message-ttl": 60000 }. */
  args?: ValueMap | undefined;
}

/** What the broker says of a declared queue. */
export interface Queue {
  /** The name now: it changes with a reconnection when the broker has chosen it. */
  readonly name: string;
  readonly messages: number;
  readonly consumers: number;
}

export interface BindOptions extends Call {
  args?: ValueMap | undefined;
}

/** A message that get took, and how many are left. */
export interface Got {
  readonly message: Delivery | null;
  readonly remaining: number;
}

/** One publish until it is confirmed or refused. */
interface Publish extends Spelt {
  bytes: Uint8Array; // emptied when it is over
  readonly resolve: () => void;
  readonly reject: (e: unknown) => void;
  deadline: number; // for a connection, in milliseconds since 1970
  returned: boolean;
  over: boolean; // its caller knows
  answered: boolean; // refused, ahead of older ones
}

interface Waiter {
  readonly run: (c: Connection) => void;
  readonly fail: (e: FireError) => void;
  readonly timer: ReturnType<typeof setTimeout>;
}

const maxWaiting = 65_536; // calls that wait for a connection; beyond it they fail with a FullError
const sweepMillis = 50; // how much later than its deadline a publish may fail
const maxWindow = 65_536; // of publishAll
const maxPermitted = 128 << 10; // the largest frame, with its length, that may be published during a pause
const zstdDeclined = "NOT_IMPLEMENTED - the broker declined zstd, so the connection is uncompressed; upgrade the broker, or see its log";
const noBytes = new Uint8Array();

/**
 * Client is one connection to a broker, and the ones that follow when it is lost: what was declared and
 * subscribed comes back, and what was published and not confirmed is published again. connect makes one.
 */
export class Client {
  readonly #dial: Dial;
  readonly #compress: Compress | undefined;
  readonly #addresses: readonly Address[];
  #nextAddress = 0;
  #secret: string; // for the next login
  readonly #options: ConnectOptions;
  readonly #reconnect: Required<{ [K in keyof ReconnectOptions]: number }> | undefined;

  #ready: Connection | undefined; // calls use it
  #live: Connection | undefined; // the same, or one on which things are being declared again
  #lostBy: FireError | undefined; // what ended the last connection, or the last attempt
  #over: FireError | undefined; // why the client is closed
  #closing: ((error: FireError | undefined) => void) | undefined;
  readonly #stop = new AbortController(); // ends reconnecting
  readonly #waiters = new Set<Waiter>();
  readonly #topology = new Topology();
  #recovery: Recovery | undefined; // of #live

  #paused = false;
  #permitted = 0; // the last sequence number that may be published despite the pause
  #seq = 0; // the last sequence number of the connection
  readonly #waiting = new Deque<Publish>(); // not sent on this connection
  readonly #unconfirmed = new Deque<Publish>(); // sent; the last one has #seq
  #pendingMessages = 0;
  #pendingBytes = 0;
  #sweep: ReturnType<typeof setTimeout> | undefined;
  readonly #writer = new Writer(64 << 10);

  readonly #subscriptions = new Map<number, Subscription>();
  #lastSubscription = 0;
  #base = 0; // tags of the connection begin behind it
  #lastTag = 0; // the highest one that was given out
  readonly #unacked = new Map<number, Subscription | null>(); // in the order of their tags; null for a get

  /** Resolves when the client is closed for good: with the reason, or undefined after close. */
  readonly closed: Promise<FireError | undefined>;

  /** Connects, for the entry points of the package. @internal */
  static async connect(dial: Dial, url: string, options: ConnectOptions, zstd?: Compress): Promise<Client> {
    const addresses = parseURLs(url).map((address) => ({ ...address, ...loginOptions(options) }));
    const client = new Client(dial, addresses, options, zstd);
    client.#ready = await client.#attempt(options.signal);
    return client;
  }

  private constructor(dial: Dial, addresses: readonly Address[], options: ConnectOptions, zstd: Compress | undefined) {
    if (addresses[0]!.compression === "zstd") {
      if (zstd === undefined) throw new InvalidError("zstd compression is unavailable in browsers; remove the option");
      this.#compress = zstd;
    }
    this.#dial = dial;
    this.#addresses = addresses;
    this.#secret = addresses[0]!.password;
    this.#options = options;
    const heartbeat = options.heartbeat ?? 0;
    if (!Number.isSafeInteger(heartbeat) || heartbeat < 0) throw new InvalidError("the heartbeat must be a whole number of seconds");
    const r = options.reconnect ?? {};
    if (r !== false) {
      const { minDelay = 100, maxDelay = 5_000, maxAttempts = Infinity, wait = 30_000 } = r;
      this.#reconnect = { minDelay, maxDelay: Math.max(minDelay, maxDelay), maxAttempts, wait };
    }
    this.closed = new Promise((resolve) => {
      this.#closing = resolve;
    });
  }

  /** The name of the connection in the broker's management; undefined while there is none. */
  get connectionId(): string | undefined {
    return this.#ready?.id;
  }

  /** Whether the broker has asked publishers to pause. */
  get paused(): boolean {
    return this.#paused;
  }

  // ---- Topology

  /** Declares an exchange: direct, fanout, topic or headers. */
  async declareExchange(name: string, type: string, o: ExchangeOptions = {}): Promise<void> {
    const fields = {
      name: short(name, "the name"),
      type,
      durable: o.durable ?? true,
      auto_delete: o.autoDelete ?? false,
      internal: o.internal ?? false,
      passive: o.passive ?? false,
      args: o.args ?? {},
    };
    await this.#call("declare_exchange", () => fields, o.signal, () => {
      if (!fields.passive) this.#topology.exchangeDeclared(fields);
    });
  }

  /** Deletes an exchange; that there is none is no error. */
  async deleteExchange(name: string, o: Call & { ifUnused?: boolean } = {}): Promise<void> {
    await this.#call("delete_exchange", () => ({ name, if_unused: o.ifUnused ?? false }), o.signal, () => this.#topology.exchangeDeleted(name));
  }

  /** Declares a queue. With the name "" the broker chooses one. */
  async declareQueue(name = "", o: QueueOptions = {}): Promise<Queue> {
    const fields = {
      name: short(name, "the name"),
      durable: o.durable ?? o.exclusive !== true,
      exclusive: o.exclusive ?? false,
      auto_delete: o.autoDelete ?? false,
      passive: o.passive ?? false,
      args: o.args ?? {},
    };
    let record: QueueRecord | undefined;
    const answer = await this.#call("declare_queue", () => ({ ...fields, name: this.#now(fields.name) }), o.signal, (a) => {
      if (!fields.passive) record = this.#topology.queueDeclared(fields, ok(a).name);
    });
    const { name: given, messages, consumers } = ok(answer);
    return {
      get name() {
        return record?.name ?? given;
      },
      messages: small(messages),
      consumers: small(consumers),
    };
  }

  /** Deletes a queue and gives the number of its messages; that there is none is no error. */
  async deleteQueue(name: string, o: Call & { ifUnused?: boolean; ifEmpty?: boolean } = {}): Promise<number> {
    const fields = { if_unused: o.ifUnused ?? false, if_empty: o.ifEmpty ?? false };
    const answer = await this.#call("delete_queue", () => ({ name: this.#now(name), ...fields }), o.signal, () => this.#topology.queueDeleted(name));
    return small(ok(answer).messages);
  }

  /** Drops the messages of a queue that are not with a consumer, and gives their number. */
  async purgeQueue(name: string, o: Call = {}): Promise<number> {
    return small(ok(await this.#call("purge_queue", () => ({ name: this.#now(name) }), o.signal)).messages);
  }

  /** Binds a queue to an exchange. */
  bindQueue(queue: string, exchange: string, key = "", o: BindOptions = {}): Promise<void> {
    return this.#bind("bind", { exchange, queue, key, args: o.args ?? {} }, o.signal);
  }

  /** Removes a binding; that there is none is no error. */
  unbindQueue(queue: string, exchange: string, key = "", o: BindOptions = {}): Promise<void> {
    return this.#bind("unbind", { exchange, queue, key, args: o.args ?? {} }, o.signal);
  }

  /** Binds the exchange to to the exchange from: it gets from's messages that match. */
  bindExchange(to: string, from: string, key = "", o: BindOptions = {}): Promise<void> {
    return this.#bind("bind", { exchange: from, to_exchange: to, key, args: o.args ?? {} }, o.signal);
  }

  /** Removes a binding between exchanges; that there is none is no error. */
  unbindExchange(to: string, from: string, key = "", o: BindOptions = {}): Promise<void> {
    return this.#bind("unbind", { exchange: from, to_exchange: to, key, args: o.args ?? {} }, o.signal);
  }

  async #bind(op: "bind" | "unbind", fields: Omit<Fields<"bind">, "rid">, signal: AbortSignal | undefined): Promise<void> {
    const now = (): Omit<Fields<"bind">, "rid"> => (fields.queue === undefined ? fields : { ...fields, queue: this.#now(fields.queue) });
    await this.#call(op, now, signal, () => (op === "bind" ? this.#topology.bound(fields) : this.#topology.unbound(fields)));
  }

  /** The name now of a queue that was declared here. */
  #now(queue: string): string {
    return this.#topology.queue(queue)?.name ?? queue;
  }

  // ---- Publishing

  /**
   * Publishes a message. The promise is fulfilled when the broker has confirmed it: a persistent message
   * in a durable queue is on disk then. To have many in flight, don't await each: see publishAll.
   *
   * Rejects with an UnroutableError for a mandatory message that no queue received, a NackedError when the
   * broker refused it, an InvalidError when it can't be sent, a FullError when too many wait already, and
   * a ClosedError when the client is closed or not connected in time; it may have arrived then.
   */
  publish(exchange: string, key: string, body: Body, options: PublishOptions = {}): Promise<void> {
    return new Promise((resolve, reject) => {
      options.signal?.throwIfAborted();
      this.#usable();
      this.#submit(spell(exchange, key, body, options), resolve, reject, options.signal);
    });
  }

  #hasRoom({ bytes }: Spelt): boolean {
    const { maxPendingMessages = 65_536, maxPendingBytes = 64 << 20 } = this.#options;
    return this.#pendingMessages < maxPendingMessages && (this.#pendingMessages === 0 || this.#pendingBytes + bytes.length <= maxPendingBytes);
  }

  #submit(spelt: Spelt, resolve: () => void, reject: (e: unknown) => void, signal?: AbortSignal): void {
    if (this.#ready !== undefined) fits(spelt, this.#ready.maxFrame);
    if (!this.#hasRoom(spelt)) throw new FullError(`${this.#pendingMessages} publishes with ${this.#pendingBytes} bytes wait for their confirms`);
    const deadline = this.#ready === undefined ? Date.now() + this.#reconnect!.wait : Infinity;
    const { entries, header, bytes, queue, replyTo } = spelt;
    const p: Publish = { entries, header, bytes, queue, replyTo, resolve, reject, deadline, returned: false, over: false, answered: false };
    this.#pendingMessages++;
    this.#pendingBytes += p.bytes.length;
    if (signal !== undefined) this.#abortable(p, signal);
    this.#waiting.push(p);
    if (this.#ready === undefined) this.#sweepLater();
    else this.#pump();
  }

  /**
   * Publishes all messages with up to window of them in flight (1000 unless given), or fewer at the
   * client's limits on pending publishes. It gives their number
   * once all are confirmed. After a failure no more are taken; it rejects with the first failure once
   * the others are confirmed or refused. When signal is aborted it rejects at once, and does not wait for those
   * that are in flight.
   */
  async publishAll(
    messages: Iterable<Message> | AsyncIterable<Message>,
    { window = 1000, signal }: { window?: number; signal?: AbortSignal } = {},
  ): Promise<number> {
    if (!(window >= 1 && window <= maxWindow)) throw new InvalidError(`the window is not between 1 and ${maxWindow}`);
    let count = 0;
    let inFlight = 0;
    let failure: { error: unknown } | undefined;
    let wake: (() => void) | undefined;
    const below = async (limit: number): Promise<void> => {
      while (inFlight >= limit && signal?.aborted !== true) await new Promise<void>((resolve) => (wake = resolve));
    };
    const abort = (): void => wake?.();
    signal?.addEventListener("abort", abort, { once: true });
    const landed = (): void => {
      inFlight--;
      wake?.();
    };
    const confirmed = (): void => {
      count++;
      landed();
    };
    const failed = (error: unknown): void => {
      failure ??= { error };
      landed();
    };
    const stopped = (): boolean => failure !== undefined || signal?.aborted === true;
    try {
      for await (const { exchange = "", key = "", body, ...options } of messages) {
        try {
          const spelt = spell(exchange, key, body, options);
          while (inFlight > 0 && (inFlight >= window || !this.#hasRoom(spelt)) && !stopped()) await below(inFlight);
          if (stopped()) break;
          this.#usable();
          this.#submit(spelt, confirmed, failed);
          inFlight++;
        } catch (error) {
          failure ??= { error };
          break;
        }
      }
      await below(1);
    } finally {
      signal?.removeEventListener("abort", abort);
    }
    signal?.throwIfAborted();
    if (failure !== undefined) throw failure.error;
    return count;
  }

  #abortable(p: Publish, signal: AbortSignal): void {
    const abort = (): void => {
      this.#finish(p, signal.reason);
      this.#pump(); // it may have been too large for a permit
      if (this.#waiting.length <= 2 * this.#pendingMessages) return;
      // Nothing leaves this queue during an alarm, so aborted publishes would accumulate.
      for (const other of this.#waiting.drain()) if (!other.over) this.#waiting.push(other);
    };
    signal.addEventListener("abort", abort, { once: true });
    const quiet = (): void => signal.removeEventListener("abort", abort);
    const { resolve, reject } = p;
    Object.assign(p, { resolve: () => (quiet(), resolve()), reject: (e: unknown) => (quiet(), reject(e)) });
  }

  /** Tells the caller of a publish what became of it, once. */
  #finish(p: Publish, error?: unknown): void {
    if (p.over) return;
    p.over = true;
    this.#pendingMessages--;
    this.#pendingBytes -= p.bytes.length;
    p.bytes = noBytes;
    if (error === undefined) p.resolve();
    else p.reject(error);
  }

  /** Sends what waits to be published, as far as the connection takes it. */
  #pump(): void {
    const c = this.#ready;
    if (c === undefined) return;
    const limit = c.maxFrame;
    while (this.#waiting.length > 0 && c.writable) {
      if (this.#paused && (this.#seq >= this.#permitted || frameSize(this.#waiting.at(0)!) + 4 > maxPermitted)) return;
      const p = this.#waiting.shift()!;
      if (p.over) continue;
      try {
        fits(p, limit); // a broker may come back with another limit
      } catch (e) {
        this.#finish(p, e);
        continue;
      }
      this.#unconfirmed.push(p);
      const { header, bytes } = this.#topology.hasAliases ? resolveAliases(p, (name) => this.#now(name)) : p;
      const w = this.#writer;
      w.reset();
      const start = beginFrame(w, Op.publish, c.stream);
      w.mapHead(p.entries + 1);
      w.string("seq");
      w.value(++this.#seq);
      w.bytes(bytes);
      endHeader(w, start, bytes.length - header);
      if (c.stream) endFrame(w, start);
      c.write(w.written());
    }
  }

  /** The publish with a sequence number. */
  #sent(seq: number): Publish | undefined {
    return this.#unconfirmed.at(seq - (this.#seq - this.#unconfirmed.length + 1));
  }

  #confirmed(m: Header<"confirm">): void {
    if (m.nack) {
      const p = this.#sent(small(m.seq));
      if (p === undefined) return;
      p.answered = true;
      this.#finish(p, new NackedError(m.msg, small(m.code)));
      while (this.#unconfirmed.at(0)?.answered === true) this.#unconfirmed.shift();
      return;
    }
    for (let first = this.#seq - this.#unconfirmed.length + 1; first <= small(m.upto); first++) {
      const p = this.#unconfirmed.shift();
      if (p === undefined) break;
      this.#finish(p, p.returned ? new UnroutableError("no queue received the message", 312) : undefined);
    }
  }

  /** Publishes that wait for a connection fail when they have waited long enough. */
  #sweepLater(): void {
    if (this.#sweep !== undefined || this.#ready !== undefined) return;
    const first = this.#waiting.at(0);
    if (first === undefined || first.deadline === Infinity) return;
    this.#sweep = setTimeout(
      () => {
        this.#sweep = undefined;
        const now = Date.now();
        for (let p = this.#waiting.at(0); p !== undefined && (p.over || p.deadline <= now); p = this.#waiting.at(0)) {
          this.#waiting.shift();
          this.#finish(p, this.#tooLong());
        }
        this.#sweepLater();
      },
      Math.max(first.deadline - Date.now(), sweepMillis),
    );
  }

  #tooLong(): ClosedError {
    return new ClosedError(`there was no connection for ${this.#reconnect?.wait} ms`, this.#lostBy);
  }

  // ---- Consuming

  /** Begins to receive the messages of a queue. */
  async subscribe(queue: string, o: SubscribeOptions = {}): Promise<Subscription> {
    const s = new Subscription(++this.#lastSubscription, this.#topology.queue(queue) ?? queue, this.#supply, o);
    const fields = (): Omit<Fields<"subscribe">, "rid"> => {
      if (o.offset !== undefined || (o.consumerName ?? "") !== "") this.#requireStreams();
      this.#subscriptions.set(s.id, s); // deliveries come right behind the answer
      return s.fields;
    };
    const late = (answer: Answer | undefined): void => {
      if (answer === undefined) this.#subscriptions.delete(s.id);
      else void this.#end(s).catch(() => {}); // nobody is left to hear of it
    };
    try {
      await this.#call("subscribe", fields, o.signal, (a) => s.started(ok(a)), late);
      return s;
    } catch (e) {
      s.finish(undefined);
      if (o.signal?.aborted !== true) this.#subscriptions.delete(s.id);
      throw e;
    }
  }

  /**
   * Durably stores the offset of the last message that a consumer has processed. A subscription with that
   * name as its consumerName starts at the following message.
   */
  async commitOffset(stream: string, name: string, offset: number, o: Call = {}): Promise<void> {
    const fields = { queue: short(stream, "the stream"), name: short(name, "the consumer name"), offset: checkOffset(offset) };
    const request = (): typeof fields => {
      this.#requireStreams();
      return fields;
    };
    await this.#call("commit_offset", request, o.signal);
  }

  /**
   * Replaces the access token or password with another one of the same user. Reconnections use the new secret,
   * even if the client is disconnected now. If the broker refuses it (403 or 530), the client keeps the previous one.
   * With SCRAM the password is not sent. The next connection uses and verifies it.
   */
  async updateSecret(secret: string, o: Call = {}): Promise<void> {
    if (typeof secret !== "string") throw new InvalidError("the secret must be a string");
    const previous = this.#secret;
    this.#secret = secret;
    if (usesScram(this.#addresses[0]!)) return this.#usable();
    try {
      await this.#call("update_secret", () => ({ secret }), o.signal);
    } catch (e) {
      if (e instanceof ServerError && (e.code === 403 || e.code === 530) && this.#secret === secret) this.#secret = previous;
      throw e;
    }
  }

  #requireStreams(): void {
    if (this.#ready?.hasStreams === false) throw new InvalidError("this broker version does not support streams; upgrade the broker");
  }

  readonly #supply = {
    grant: (sub: number, credit: number): void => this.#live?.send("credit", { sub, credit }),
    giveBack: (deliveries: Delivery[]): void => {
      for (const { tag } of deliveries) {
        if (this.#unacked.delete(tag)) this.#live?.send("nack", { tag: tag - this.#base, requeue: true, unseen: true });
      }
    },
    unsubscribe: (s: Subscription, signal: AbortSignal | undefined): Promise<void> => this.#end(s, signal),
  };

  /** Ends a subscription here and at the broker. */
  async #end(s: Subscription, signal?: AbortSignal): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const abort = (): void => reject(signal!.reason);
      signal?.addEventListener("abort", abort, { once: true });
      if (signal?.aborted === true) abort();
      // The loss of the connection ends the subscription too.
      const gone = (): void => {
        signal?.removeEventListener("abort", abort);
        this.#subscriptions.delete(s.id);
        s.finish(undefined);
        resolve();
      };
      // The request comes first, so that what is given back does not come again.
      if (this.#live === undefined) gone();
      else this.#live.request("unsubscribe", { sub: s.id }, gone, gone);
      s.leave();
    });
    // The broker deletes an auto-delete queue with its last subscription: it is not to come back alone.
    const queue = this.#topology.queue(s.queue);
    if (queue?.fields.auto_delete === true && ![...this.#subscriptions.values()].some((other) => other.queue === s.queue)) {
      this.#topology.queueDeleted(s.queue);
    }
  }

  /** Takes one message from a queue. A subscription is much cheaper for more than a few. */
  async get(queue: string, o: Call & { noAck?: boolean } = {}): Promise<Got> {
    const noAck = o.noAck ?? false;
    let got: Got = { message: null, remaining: 0 };
    const take = (a: Answer): void => {
      if (a.op === "get_ok") got = { message: this.#delivery(a.header, a.payload, null, noAck), remaining: small(a.header.remaining) };
    };
    const late = (): void => this.#supply.giveBack(got.message === null ? [] : [got.message]);
    await this.#call("get", () => ({ queue: this.#now(queue), no_ack: noAck }), o.signal, take, late);
    return got;
  }

  /** Makes a delivery, and notes that it is to be settled. It owns its memory. */
  #delivery(m: Header<"deliver" | "get_ok">, payload: Uint8Array, s: Subscription | null, noAck: boolean): Delivery {
    if (noAck) return new Delivery(m, 0, payload.slice(), undefined);
    this.#lastTag = this.#base + small(m.tag);
    this.#unacked.set(this.#lastTag, s);
    return new Delivery(m, this.#lastTag, payload.slice(), this.#settler);
  }

  /**
   * Acknowledges a delivery by its tag, with multiple every earlier one too; tag 0 with multiple is all of
   * them. Tags of a connection that was lost are ignored; a tag that never was is told to onError.
   */
  ack(tag: number, { multiple = false }: { multiple?: boolean } = {}): void {
    this.#usable();
    this.#settle("ack", tag, multiple, false);
  }

  /** Gives a delivery back to its queue, or with requeue: false refuses it, by its tag as ack. */
  nack(tag: number, { multiple = false, requeue = true }: { multiple?: boolean; requeue?: boolean } = {}): void {
    this.#usable();
    this.#settle("nack", tag, multiple, requeue);
  }

  readonly #settler = {
    settleOne: ({ tag }: Delivery, op: "ack" | "nack", { multiple = false, requeue = false }: { multiple?: boolean; requeue?: boolean }): void => {
      this.#usable();
      if (this.#unacked.has(tag)) this.#settle(op, tag, multiple, requeue);
    },
  };

  #settle(op: "ack" | "nack", tag: number, multiple: boolean, requeue: boolean): void {
    const all = multiple && tag === 0;
    if (!all && tag <= this.#base) return; // of a connection that was lost
    if (this.#live === undefined) return;
    const wire = all ? 0 : tag - this.#base;
    if (op === "ack") this.#live.send("ack", { tag: wire, multiple });
    else this.#live.send("nack", { tag: wire, multiple, requeue });
    if (!multiple) {
      const s = this.#unacked.get(tag);
      this.#unacked.delete(tag);
      s?.settled(tag);
      return;
    }
    for (const [t, s] of this.#unacked) {
      if (!all && t > tag) break;
      this.#unacked.delete(t);
      s?.settled(t);
    }
  }

  // ---- What comes

  #frame(f: Frame): void {
    switch (f.op) {
      case "confirm":
        return this.#confirmed(f.header);
      case "return": {
        const p = this.#sent(small(f.header.seq));
        if (p !== undefined) p.returned = true;
        return;
      }
      case "deliver":
        return this.#deliver(f.header, f.payload);
      case "cancelled": {
        const s = this.#subscriptions.get(small(f.header.sub));
        if (s === undefined) return;
        this.#subscriptions.delete(s.id);
        if (f.header.requeued) this.#discard(s);
        return s.finish(new CancelledError(f.header.msg, small(f.header.code)));
      }
      case "flow":
        this.#setFlow(f.header.pause, small(f.header.upto));
        return this.#pump();
      case "error":
        return this.#report(new ServerError(f.header.msg, small(f.header.code)));
      default: // nothing that a broker sends
    }
  }

  #deliver(m: Header<"deliver">, payload: Uint8Array): void {
    const s = this.#subscriptions.get(small(m.sub));
    if (s === undefined) throw new ProtocolError(`delivery for unknown subscription ${m.sub}`);
    s.deliver(this.#delivery(m, payload, s, s.noAck));
  }

  /** Forgets the buffered deliveries of a subscription, which the broker requeues by itself. */
  #discard(s: Subscription): void {
    for (const { tag } of s.discard()) this.#unacked.delete(tag);
  }

  #setFlow(paused: boolean, permitted = 0): void {
    if (this.#paused !== paused) this.#tell(this.#options.onFlow, paused);
    this.#paused = paused;
    this.#permitted = permitted;
  }

  readonly #report = (error: FireError): void => this.#tell(this.#options.onError ?? ((e) => console.warn("firemq:", e.message)), error);

  /** Calls a function of the user's, apart from the work on frames: it may throw. */
  #tell<T>(fn: ((arg: T) => void) | undefined, arg: T): void {
    if (fn !== undefined) queueMicrotask(() => fn(arg));
  }

  // ---- Calls, over connections that come and go

  /**
   * Makes a request on the connection, once there is one, and again when it was lost before the answer.
   * fields are asked for each time it is sent. done gets the answer before anything else that comes is
   * handled. late gets it when the caller has given up, or undefined when there is none.
   */
  #call<N extends Request>(
    op: N,
    fields: () => Omit<Fields<N>, "rid">,
    signal?: AbortSignal,
    done?: (answer: Answer) => void,
    late?: (answer: Answer | undefined) => void,
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      let over = false; // the caller knows
      const end = (tell: () => void): void => {
        over = true;
        signal?.removeEventListener("abort", abort);
        tell();
      };
      const fail = (e: unknown): void => {
        if (over) late?.(undefined);
        else end(() => reject(e instanceof FormatError ? new InvalidError(e.message) : e));
      };
      const abort = (): void => end(() => reject(signal!.reason));
      signal?.addEventListener("abort", abort, { once: true });
      const answered = (answer: Answer): void => {
        done?.(answer);
        if (over) late?.(answer);
        else end(() => resolve(answer));
      };
      const run = (c: Connection): void => {
        if (over) return late?.(undefined);
        try {
          c.request(op, fields(), answered, (e) => (e instanceof Lost && !over ? this.#connected(run, fail) : fail(e)));
        } catch (e) {
          fail(e);
        }
      };
      this.#connected(run, fail);
    });
  }

  /** Calls run with the connection: now, or as soon as there is one. */
  #connected(run: (c: Connection) => void, fail: (e: FireError) => void): void {
    if (this.#ready !== undefined) return run(this.#ready);
    if (this.#over !== undefined) return fail(new ClosedError(this.#over.message, this.#over.cause));
    if (this.#waiters.size >= maxWaiting) return fail(new FullError(`${maxWaiting} calls wait for a connection`));
    const timer = setTimeout(() => {
      this.#waiters.delete(waiter);
      fail(this.#tooLong());
    }, this.#reconnect!.wait);
    const waiter = { run, fail, timer };
    this.#waiters.add(waiter);
  }

  #usable(): void {
    if (this.#over !== undefined) throw new ClosedError(this.#over.message, this.#over.cause);
  }

  // ---- Connections

  /** Tries each address once, beginning after the one that was used last. */
  async #attempt(signal?: AbortSignal): Promise<Connection> {
    for (let left = this.#addresses.length - 1; ; left--) {
      try {
        return await this.#openAt(this.#addresses[this.#nextAddress++ % this.#addresses.length]!, signal);
      } catch (e) {
        // Every node would refuse the same login or vhost.
        const final = !(e instanceof FireError) || e.kind === "invalid" || e.code === 403 || e.code === 530;
        if (final || left === 0 || this.#over !== undefined) throw e;
      }
    }
  }

  /** Opens a connection on which nothing is declared yet. */
  async #openAt(address: Address, signal?: AbortSignal): Promise<Connection> {
    let connection: Connection | undefined;
    let lost: FireError | undefined; // while nobody could be told
    const { name = "", heartbeat = 30, timeout = 10_000 } = this.#options;
    connection = await Connection.open(
      this.#dial,
      { ...address, password: this.#secret },
      { name, heartbeat, timeout: Math.ceil(timeout / this.#addresses.length), compress: this.#compress },
      {
        frame: (f) => this.#frame(f),
        drained: () => this.#pump(),
        lost: (e) => {
          lost = e;
          if (connection !== undefined && this.#live === connection) this.#lost(e);
        },
      },
      signal,
    );
    if (lost !== undefined) throw lost as FireError;
    if (this.#over !== undefined) {
      connection.destroy();
      throw this.#over;
    }
    if (this.#compress !== undefined && !connection.compressed) this.#report(new ServerError(zstdDeclined, 540));
    this.#live = connection;
    this.#base = this.#lastTag;
    return connection;
  }

  /** The connection is lost, and with it all that belongs to it alone. */
  #lost(error: FireError): void {
    const wasReady = this.#ready !== undefined;
    this.#live = this.#ready = undefined;
    this.#lostBy = error;
    this.#unacked.clear();
    for (const s of this.#subscriptions.values()) {
      if (s.resumable) s.disconnected();
      else this.#subscriptions.delete(s.id);
    }
    this.#seq = 0;
    this.#recovery?.stop();
    this.#setFlow(false);
    if (!wasReady) return; // the attempt that is under way goes on to the next one
    // What was sent comes before what was not.
    const again = [...this.#unconfirmed.drain(), ...this.#waiting.drain()].filter((p) => !p.over);
    const deadline = Date.now() + (this.#reconnect?.wait ?? 0);
    for (const p of again) {
      p.deadline = deadline;
      p.returned = false;
      this.#waiting.push(p);
    }
    this.#tell(this.#options.onDisconnect, error);
    if (this.#reconnect === undefined) return this.#shut(new ClosedError(`the connection was lost: ${error.message}`, error), false);
    this.#sweepLater();
    void this.#return(this.#reconnect);
  }

  /** Connects until it succeeds or the client is closed. */
  async #return({ minDelay, maxDelay, maxAttempts, wait }: Record<keyof ReconnectOptions, number>): Promise<void> {
    let refusal = ""; // of the last login that was reported
    for (let n = 0; ; n++) {
      if (n >= maxAttempts) {
        return this.#shut(new ClosedError(`no connection after ${n} attempts: ${this.#lostBy?.message}`, this.#lostBy), false);
      }
      // Clients that were dropped together don't come back together.
      const longest = Math.min(minDelay * 2 ** n, maxDelay);
      await this.#pause(minDelay + Math.random() * (longest - minDelay));
      if (this.#over !== undefined) return;
      try {
        const c = await this.#attempt(this.#stop.signal);
        this.#recovery = new Recovery(c, { topology: this.#topology, subscriptions: this.#subscriptions, report: this.#report, minDelay, maxDelay, wait });
        await this.#recovery.run();
        if (this.#over !== undefined) return;
        if (this.#live !== c) continue; // lost again
        return this.#restored(c);
      } catch (e) {
        if (this.#over !== undefined) return;
        if (!(e instanceof FireError)) throw e;
        this.#lostBy = e;
        if ([403, 530, 540].includes(e.code) && e.message !== refusal) {
          refusal = e.message;
          this.#report(e);
        }
      }
    }
  }

  #pause(millis: number): Promise<void> {
    return new Promise((resolve) => {
      const { signal } = this.#stop;
      const over = (): void => {
        clearTimeout(timer);
        signal.removeEventListener("abort", over);
        resolve();
      };
      const timer = setTimeout(over, millis);
      signal.addEventListener("abort", over);
    });
  }

  /** The connection is as the lost one was: what waited goes on. */
  #restored(c: Connection): void {
    this.#ready = c;
    clearTimeout(this.#sweep);
    this.#sweep = undefined;
    this.#tell(this.#options.onReconnect, undefined);
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const { run, timer } of waiters) {
      clearTimeout(timer);
      run(c);
    }
    this.#pump();
  }

  /**
   * Says goodbye to the broker and closes the client. Calls and publishes that wait fail with a
   * ClosedError: await those that matter first.
   */
  async close(): Promise<void> {
    if (this.#over !== undefined) return;
    const live = this.#live;
    // #subscriptions lacks the cancelled ones, which can still have a buffer.
    for (const s of new Set(this.#unacked.values())) if (s !== null) this.#discard(s);
    this.#shut(new ClosedError(), true);
    await live?.close([...this.#unacked.keys()].map((tag) => tag - this.#base));
  }

  /** Everything that waits fails. own: because of close. */
  #shut(error: ClosedError, own: boolean): void {
    this.#over = error;
    this.#ready = this.#live = undefined;
    clearTimeout(this.#sweep);
    this.#stop.abort();
    this.#recovery?.stop();
    for (const p of [...this.#unconfirmed.drain(), ...this.#waiting.drain()]) this.#finish(p, error);
    for (const { fail, timer } of this.#waiters) {
      clearTimeout(timer);
      fail(error);
    }
    this.#waiters.clear();
    for (const s of this.#subscriptions.values()) s.finish(error, own);
    this.#subscriptions.clear();
    this.#closing?.(own ? undefined : error);
  }
}

function frameSize(p: Spelt): number {
  return p.bytes.length + 5 + 5 + 4 + 9; // op and hlen, the map's head, "seq" and its number
}

/** Checks that a publish fits in a frame. */
function fits(p: Spelt, maxFrame: number): void {
  if (frameSize(p) > maxFrame) throw new InvalidError(`a message of ${p.bytes.length} bytes exceeds the broker's maximum frame size of ${maxFrame}`);
}

/** The ok that a request is answered with that is no get. */
function ok(answer: Answer): Header<"ok"> {
  if (answer.op !== "ok") throw new ProtocolError("get_ok answers another request");
  return answer.header;
}
