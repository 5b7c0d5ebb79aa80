import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";

import { connect, InvalidError } from "../src/node.js";
import { parseURLs } from "../src/url.js";
import { FakeBroker } from "./fake.js";

test("a URL may list several hosts", () => {
  const parsed = parseURLs("fires://u:p,q@a:1,[::1]/x,y").map((a) => [a.host, a.port, a.password, a.vhost]);
  assert.deepEqual(parsed, [["a", 1, "p,q", "x,y"], ["::1", 5674, "p,q", "x,y"]]);
  for (const hosts of ["a,", ",a", "a,b:0", "a,fire://b"]) assert.throws(() => parseURLs(`fire://${hosts}`), InvalidError);
});

test("connect and reconnect skip nodes that close or hang", async (t) => {
  const brokers = await Promise.all([FakeBroker.listen(), FakeBroker.listen(), FakeBroker.listen()]);
  const [closing, first, second] = brokers;
  closing.welcome = undefined;
  const silent = net.createServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
  await once(silent, "listening");
  t.after(() => Promise.all([silent.close(), ...brokers.map((b) => b.close())]));
  const host = (b: FakeBroker): string => b.url.slice("fire://".length);
  const hanging = `127.0.0.1:${(silent.address() as net.AddressInfo).port}`;
  const client = await connect(`${closing.url},${hanging},${host(first)},${hanging},${host(second)}`, { reconnect: { maxAttempts: 1 } });
  (await first.accept()).drop();
  const peer = await second.accept();
  await peer.settled();
  const closed = client.close();
  peer.drop();
  await closed;
});
