import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { mock, test } from "node:test";

import { appendFrame, maxDelivery, Op, type OpName, ProtocolError, Splitter } from "../src/frames.js";
import { Writer } from "../src/msgpack.js";
import { connect } from "../src/node.js";
import { highWater, type Transport } from "../src/transport.js";
import { zstd } from "../src/zstd.js";
import { FakeBroker } from "./fake.js";

type Vector = { name: string; input: string; frames: string; invalid?: true };
const vectors = JSON.parse(readFileSync(new URL("../../../../spec/test-vectors/zstd.json", import.meta.url), "utf8")) as Vector[];
const ignore = (): void => {};
const socket: Transport = { stream: true, buffered: 0, write: ignore, end: ignore, destroy: ignore };

function split(bytes: Uint8Array): Uint8Array[] {
  const frames: Uint8Array[] = [];
  const splitter = new Splitter();
  splitter.limit = maxDelivery;
  splitter.push(new Uint8Array(bytes), (f) => frames.push(f));
  return frames;
}

function frame(op: OpName, fields: object, payload?: Uint8Array): Uint8Array {
  const w = new Writer();
  appendFrame(w, op, fields, payload);
  return w.written();
}

function expand(input: Uint8Array, inner = socket): Promise<Uint8Array[]> {
  return new Promise((resolve, failed) => {
    const frames: Uint8Array[] = [];
    const transport = zstd(inner, { frame: (f) => frames.push(f.slice()), drained: ignore, failed }, maxDelivery);
    for (const f of split(input)) transport.receive(f);
    transport.afterInput(() => resolve(frames));
  });
}

function compress(frames: Uint8Array[]): Promise<Uint8Array> {
  return new Promise((resolve, failed) => {
    const sent: Uint8Array[] = [];
    const inner: Transport = { ...socket, write: (f) => sent.push(Buffer.from(f)), end: () => resolve(Buffer.concat(sent)) };
    const transport = zstd(inner, { frame: ignore, drained: ignore, failed }, maxDelivery);
    for (const f of frames) transport.write(f);
    assert.equal(transport.buffered, Buffer.concat(frames).length);
    transport.end();
  });
}

for (const v of vectors) {
  test(v.name, async () => {
    const frames = expand(Buffer.from(v.input, "hex"));
    if (v.invalid) await assert.rejects(frames, ProtocolError);
    else assert.deepEqual(await frames, split(Buffer.from(v.frames, "hex")));
  });
}

test("frames keep their order around an uncompressed secret, and a backlog pauses the socket", async () => {
  const publish = frame("publish", {}, randomBytes(highWater));
  const frames = [publish, frame("update_secret", { secret: "s".repeat(100) }), publish];
  const sent = await compress(frames);
  assert.deepEqual(split(sent).map((f) => f[0]).filter((op) => op !== Op.compressed), [Op.update_secret]);
  const inner = { ...socket, pause: mock.fn(), resume: mock.fn() };
  assert.deepEqual(await expand(sent, inner), split(Buffer.concat(frames)));
  assert.ok(inner.pause.mock.callCount() > 0);
  assert.equal(inner.resume.mock.callCount(), 1);
});

test("the last frames are expanded before a closed socket is reported", async (t) => {
  const b = await FakeBroker.listen();
  t.after(() => b.close());
  b.welcome = { ...b.welcome, caps: ["zstd"] };
  const client = await connect(b.url, { compression: "zstd", reconnect: false });
  const peer = await b.accept();
  peer.raw(await compress([frame("return", {}, new Uint8Array(4 << 20)), frame("close", { code: 320, msg: "shutdown" })]));
  peer.drop();
  assert.match((await client.closed)!.message, /shutdown/);
});
