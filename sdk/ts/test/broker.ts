// These tests need a broker, so test/conformance runs them: node dist/test/broker.js URL
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { connect } from "../src/node.js";

const url = process.argv[2]!;
const worker = fileURLToPath(new URL("worker.js", import.meta.url));
const timeout = 60_000;

for (const signal of ["SIGINT", "SIGTERM"]) {
  for (const style of ["loop", "handle"]) {
    test(`${signal} ends a worker (${style}) after its current message, and nothing is lost`, { timeout }, async (t) => {
      const client = await connect(url);
      t.after(() => client.close());
      const queue = crypto.randomUUID();
      const bodies = Array.from({ length: 200 }, (_, n) => String(n));
      await client.declareQueue(queue, { args: { "x-queue-type": "quorum", "x-delivery-limit": 0 } });
      await client.publishAll(bodies.map((body) => ({ key: queue, body })));
      assert.equal(execFileSync(process.execPath, [worker, url, queue, signal, style], { encoding: "utf8", timeout }), "0\n1\n2\n");
      const rest = await client.subscribe(queue, { noAck: true });
      const expected = new Set(bodies.slice(3));
      while (expected.size > 0) assert.ok(expected.delete((await rest.receive())!.text()));
    });
  }
}

test("SCRAM does not send a new secret", async (t) => {
  const client = await connect(url, { auth: "scram", reconnect: false });
  t.after(() => client.close());
  await client.updateSecret("wrong"); // the broker would refuse it
  await client.declareQueue("", { exclusive: true });
});
