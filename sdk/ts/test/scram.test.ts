import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { connect } from "../src/node.js";
import { Scram } from "../src/scram.js";
import { FakeBroker } from "./fake.js";

type Vector = Record<"mech" | "user" | "password" | "nonce" | "first" | "challenge" | "proof" | "signature", string>;
const vectors = JSON.parse(readFileSync(new URL("../../../../spec/test-vectors/scram.json", import.meta.url), "utf8")) as Vector[];

for (const v of vectors) {
  test(`${v.mech} as ${v.user}`, async () => {
    const scram = new Scram(v.mech, v.user, v.password, v.nonce);
    assert.deepEqual(scram.hello, { mech: v.mech, data: v.first });
    for (const [from, to] of [["SERVERNONCE", ""], [",s=", ",s=A"], ["4096", "100001"]] as const) {
      await assert.rejects(scram.respond(v.challenge.replace(from, to)), { code: 403 });
    }
    assert.equal(await scram.respond(v.challenge), v.proof);
    assert.ok(scram.verify(v.signature));
    await assert.rejects(scram.respond(v.challenge), { code: 403 });
  });
}

test("the option auth overrides the URL, is validated and needs WebCrypto", async (t) => {
  const b = await FakeBroker.listen();
  t.after(() => b.close());
  await assert.rejects(connect(`${b.url}?auth=plain`, { auth: "scram" }), /failed SCRAM verification/);
  await assert.rejects(connect(b.url, { auth: "" as "scram" }), { kind: "invalid" });
  t.mock.getter(globalThis, "crypto", () => ({}));
  await assert.rejects(connect(b.url, { auth: "scram" }), { kind: "invalid", message: /secure context/ });
});
