// Scenarios for rhea. AMQP_URL names the broker.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { on, once } from "node:events";
import { test } from "node:test";
import rhea from "rhea";

const { hostname: host, port, username, password } = new URL(process.env.AMQP_URL);

/** Connects, and declares a queue through its v1 address. */
async function setup(t, options = {}) {
  const connection = rhea.create_container().connect({ host, port, username, password, reconnect: false, ...options });
  t.after(async () => {
    connection.close();
    await once(connection, "connection_close");
  });
  const name = randomUUID();
  const sender = connection.open_sender(name);
  await once(sender, "sendable");
  const send = async (message) => {
    sender.send(message);
    await once(sender, "accepted");
  };
  return { connection, sender, send, source: `/queues/${name}` };
}

test("bodies and properties", async (t) => {
  const { connection, send, source } = await setup(t, { max_frame_size: 4096 });
  const receiver = connection.open_receiver(source);
  for (const body of ["text", { a: [1, 2.5, null] }, rhea.message.data_section(randomBytes(1_000_000))]) {
    const sent = { body, message_id: 7, subject: "s", durable: true, application_properties: { n: -1, at: new Date(1700000000123) } };
    const [[{ message }]] = await Promise.all([once(receiver, "message"), send(sent)]);
    for (const [key, value] of Object.entries(sent)) assert.deepEqual(message[key], value, key);
  }
});

test("pipelined messages keep their order through a small session window", async (t) => {
  const { connection, sender, source } = await setup(t);
  const count = 5000;
  let sent = 0;
  const pump = () => {
    while (sent < count && sender.sendable()) sender.send({ body: sent++, durable: true });
  };
  sender.on("sendable", pump);
  pump();
  const session = connection.create_session(100);
  session.begin();
  let received = 0;
  for await (const [{ message }] of on(session.open_receiver({ source, credit_window: 1000 }), "message")) {
    assert.equal(message.body, received);
    if (++received === count) break;
  }
});

test("outcomes", async (t) => {
  const { connection, send, source } = await setup(t);
  await send({ body: "first" });
  const receiver = connection.open_receiver({ source, autoaccept: false });
  for (const outcome of ["release", "modified", "reject"]) {
    const [{ message, delivery }] = await once(receiver, "message");
    assert.deepEqual([message.body, message.first_acquirer ?? false], ["first", outcome === "release"]);
    delivery[outcome]();
  }
  const [[{ message }]] = await Promise.all([once(receiver, "message"), send({ body: "second" })]);
  assert.equal(message.body, "second");
  const unroutable = connection.open_sender("/exchanges/amq.direct/nowhere");
  await once(unroutable, "sendable");
  unroutable.send({ body: "x" });
  await once(unroutable, "released");
});

test("drain", async (t) => {
  const { connection, send, source } = await setup(t);
  for (const body of [1, 2, 3]) await send({ body });
  const receiver = connection.open_receiver({ source, credit_window: 0 });
  const bodies = [];
  receiver.on("message", ({ message }) => bodies.push(message.body));
  await once(receiver, "receiver_open");
  receiver.drain = true;
  receiver.add_credit(10);
  await once(receiver, "receiver_drained");
  assert.deepEqual([bodies, receiver.credit], [[1, 2, 3], 0]);
});

test("anonymous login, dynamic source and anonymous relay", async (t) => {
  const { connection } = await setup(t, { username: "anonymous", password: undefined });
  const replies = connection.open_receiver({ source: { dynamic: true, capabilities: ["temporary-queue"] } });
  await once(replies, "receiver_open");
  connection.send({ to: replies.source.address, body: "reply" });
  const [{ message }] = await once(replies, "message");
  assert.equal(message.body, "reply");
});

test("a missing queue ends only the link", async (t) => {
  const { connection, send } = await setup(t);
  const receiver = connection.open_receiver({ source: "/queues/missing", credit_window: 0 });
  await once(receiver, "receiver_error");
  assert.equal(receiver.error.condition, "amqp:not-found");
  await send({ body: "x" });
});
