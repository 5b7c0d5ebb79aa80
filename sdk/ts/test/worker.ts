// The worker of broker.ts. It receives a signal during its third message.
import { connect, type Delivery } from "../src/node.js";

const [url, queue, signal, style] = process.argv.slice(2) as [string, string, string, string];

function work(message: Delivery): void {
  console.log(message.text());
  if (message.text() === "2") process.kill(process.pid, signal);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2); // work that does not yield
  message.ack();
}

const client = await connect(url);
const jobs = await client.subscribe(queue);
if (style === "loop") {
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => void jobs.unsubscribe());
  for await (const message of jobs) work(message);
} else {
  const stop = new AbortController();
  process.once(signal, () => stop.abort());
  await jobs.handle(work, { signal: stop.signal }).catch((e: unknown) => {
    if (e !== stop.signal.reason) throw e;
  });
}
await client.close();
