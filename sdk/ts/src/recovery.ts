// Restores the topology and the subscriptions on a new connection. An object that is locked or missing is retried
// by itself, because another reconnection would requeue the deliveries of every subscription.
import type { Connection, Request } from "./connection.js";
import { CancelledError, ServerError } from "./errors.js";
import type { Fields, Header } from "./frames.js";
import type { Subscription } from "./subscription.js";
import type { QueueRecord, Topology } from "./topology.js";

const notFound = 404;
const locked = 405;
const batchSize = 1024; // requests that are sent before their responses are read

/** The client's state and its reconnection settings, in milliseconds. @internal */
export interface Recoverable {
  readonly topology: Topology;
  readonly subscriptions: Map<number, Subscription>;
  readonly report: (error: ServerError) => void;
  readonly minDelay: number;
  readonly maxDelay: number;
  readonly wait: number;
}

/** One object to restore. */
interface Step {
  readonly op: Request;
  readonly fields: () => Fields<"declare_exchange"> | Fields<"declare_queue"> | Fields<"bind"> | Fields<"subscribe">;
  /** False once the application has removed the object. */
  readonly wanted: () => boolean;
  /** Whether a 404 can end without the application. */
  readonly mayAppear?: () => boolean;
  readonly done?: (ok: Header<"ok">) => void;
  readonly failed?: (error: ServerError) => void;
  reported?: boolean; // the application knows that the binding is missing
}

/** @internal */
export class Recovery {
  readonly #connection: Connection;
  readonly #client: Recoverable;
  readonly #lockedUntil: number; // the previous connection keeps its locks until its heartbeat times out
  readonly #undeclared = new Set<string>(); // queue names
  #refused: Step[] = [];
  #delay = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #stopped = false;

  constructor(connection: Connection, client: Recoverable) {
    this.#connection = connection;
    this.#client = client;
    this.#lockedUntil = performance.now() + Math.max(3000 * connection.heartbeat, client.wait);
  }

  /** Tries everything once. */
  async run(): Promise<void> {
    const { topology, subscriptions } = this.#client;
    const surviving = new Set<QueueRecord>();
    // A server-named queue can outlive the connection, and then has the messages of the outage.
    const probes = topology.queues().filter(({ fields }) => fields.name === "" && fields.exclusive !== true);
    await this.#send([
      ...topology.exchanges().map((x): Step => ({ op: "declare_exchange", fields: () => x, wanted: () => true })),
      ...probes.map((q): Step => ({
        op: "declare_queue",
        fields: () => ({ name: q.name, passive: true }),
        wanted: () => true,
        done: () => surviving.add(q),
        failed: () => {},
      })),
    ]);
    const queues = topology.queues().filter((q) => !surviving.has(q));
    await this.#send(queues.map((q) => this.#queueStep(q)));
    await this.#send(topology.bindings().map((b) => ({ op: "bind", fields: () => b, wanted: () => topology.hasBinding(b), mayAppear: () => true })));
    await this.#send([...subscriptions.values()].map((s) => this.#subscriptionStep(s)));
    this.#scheduleRetry();
  }

  /** Is called when the connection ends. */
  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
  }

  #queueStep(queue: QueueRecord): Step {
    const { topology, report } = this.#client;
    this.#undeclared.add(queue.name);
    return {
      op: "declare_queue",
      fields: () => queue.fields,
      wanted: () => topology.queue(queue.first) === queue,
      done: ({ name }) => {
        this.#undeclared.delete(queue.name);
        if (name !== queue.name) topology.queueRenamed(queue, name);
      },
      failed: (error) => {
        this.#undeclared.delete(queue.name);
        report(error);
      },
    };
  }

  #subscriptionStep(s: Subscription): Step {
    const { topology, subscriptions, report } = this.#client;
    return {
      op: "subscribe",
      fields: () => s.fields,
      wanted: () => s.resumable,
      mayAppear: () => this.#undeclared.has(s.queue) && topology.queue(s.queue) !== undefined,
      done: (ok) => s.started(ok),
      failed: (error) => {
        subscriptions.delete(s.id);
        s.finish(new CancelledError(error.message, error.code));
        report(error);
      },
    };
  }

  async #send(steps: Step[]): Promise<void> {
    for (let at = 0; at < steps.length && !this.#stopped; at += batchSize) {
      const batch = steps.slice(at, at + batchSize).filter((step) => step.wanted());
      // A retry must not follow the request that removes its object.
      if (this.#connection.awaits("unbind", "delete_queue")) this.#refused.push(...batch);
      else await Promise.all(batch.map((step) => this.#try(step)));
    }
  }

  #try(step: Step): Promise<void> {
    return new Promise((resolve) => {
      this.#connection.request(
        step.op,
        step.fields(),
        (answer) => {
          if (answer.op === "ok") step.done?.(answer.header);
          resolve();
        },
        (error) => {
          if (error instanceof ServerError) this.#onRefusal(step, error);
          else this.#refused.push(step);
          resolve();
        },
      );
    });
  }

  #onRefusal(step: Step, error: ServerError): void {
    if (!step.wanted()) return;
    const temporary = error.code === locked ? performance.now() < this.#lockedUntil : error.code === notFound && step.mayAppear?.() === true;
    if (!temporary) return (step.failed ?? this.#client.report)(error);
    // A lock is expected to end, so only a missing binding is reported.
    if (step.op === "bind" && error.code === notFound && step.reported !== true) {
      step.reported = true;
      this.#client.report(error);
    }
    this.#refused.push(step);
  }

  #scheduleRetry(): void {
    if (this.#stopped || this.#refused.length === 0) return;
    this.#delay = Math.max(this.#client.minDelay, Math.min(2 * this.#delay, this.#client.maxDelay));
    this.#timer = setTimeout(() => void this.#send(this.#refused.splice(0)).then(() => this.#scheduleRetry()), this.#delay);
  }
}
