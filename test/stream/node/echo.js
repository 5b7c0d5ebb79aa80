// An echo client (see reconnect_test.go). It reconnects when the client library reports a closed
// connection. The library's own restart() would wait for five seconds.
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import rabbit from "rabbitmq-stream-js-client";

const [port, stream] = process.argv.slice(2);
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
let unconfirmed = lines.next();
let offset = 0n;

async function run(onClose, signal) {
  const client = await rabbit.connect({
    hostname: "127.0.0.1", port: Number(port), username: "guest", password: "guest", vhost: "/",
    listeners: { connection_closed: onClose },
  });
  const options = { stream, connectionClosedListener: onClose };
  await client.declareConsumer({ ...options, offset: rabbit.Offset.offset(offset) }, (message) => {
    if (signal.aborted) return;
    offset = message.offset + 1n;
    console.log(message.content.toString());
  });
  const publisher = await client.declarePublisher(options);
  let settle;
  publisher.on("publish_confirm", (code) => settle(code));
  for (let line = await unconfirmed; !signal.aborted; line = await unconfirmed) {
    if (line.done) process.exit();
    const confirm = new Promise((resolve) => (settle = resolve));
    await publisher.send(Buffer.from(line.value));
    if (!(await confirm) && !signal.aborted) unconfirmed = lines.next();
  }
}

for (;;) {
  const attempt = new AbortController();
  await new Promise((resolve) => run(resolve, attempt.signal).catch(resolve));
  attempt.abort();
  await setTimeout(100);
}
