// The client side of SCRAM (RFC 5802), without SASLprep and channel binding.
import { InvalidError, ServerError } from "./errors.js";

type Bytes = Uint8Array<ArrayBuffer>;

const challengeShape = /^r=([^,]+),s=([A-Za-z0-9+/]+={0,2}),i=(\d+)$/;
// Fewer iterations would help a false broker to guess the password, and more would stall the client.
const minIterations = 4096;
const maxIterations = 100_000;

const utf8 = (text: string): Bytes => new TextEncoder().encode(text);
const base64 = (bytes: Bytes): string => btoa(String.fromCharCode(...bytes));

export function unverified(): ServerError {
  return new ServerError("ACCESS_REFUSED - the broker failed SCRAM verification", 403, true);
}

/** One login. */
export class Scram {
  readonly hello: { mech: string; data: string };
  readonly #bits: number;
  readonly #password: string;
  readonly #nonce: string;
  readonly #first: string;
  #challenged = false;
  #signature: string | undefined; // known once the proof is ready

  constructor(auth: string, user: string, password: string, nonce?: string) {
    if (globalThis.crypto?.subtle === undefined) {
      throw new InvalidError("SCRAM needs WebCrypto, which browsers provide only in a secure context; serve the page over HTTPS or from localhost");
    }
    this.#bits = auth === "scram-sha-512" ? 512 : 256;
    this.#password = password;
    this.#nonce = nonce ?? base64(crypto.getRandomValues(new Uint8Array(18)));
    this.#first = `n=${user.replaceAll("=", "=3D").replaceAll(",", "=2C")},r=${this.#nonce}`;
    this.hello = { mech: `scram-sha-${this.#bits}`, data: `n,,${this.#first}` };
  }

  async respond(challenge: string): Promise<string> {
    const [, nonces = "", encodedSalt = "", count] = challengeShape.exec(challenge) ?? [];
    const iterations = Number(count);
    const extended = nonces.startsWith(this.#nonce) && nonces !== this.#nonce;
    const bounded = iterations >= minIterations && iterations <= maxIterations;
    if (this.#challenged || !extended || !bounded || encodedSalt.length % 4 !== 0) throw unverified();
    this.#challenged = true;

    const hash = `SHA-${this.#bits}`;
    const salt = Uint8Array.from(atob(encodedSalt), (c) => c.charCodeAt(0));
    const password = await crypto.subtle.importKey("raw", utf8(this.#password), "PBKDF2", false, ["deriveBits"]);
    const salted = await crypto.subtle.deriveBits({ name: "PBKDF2", hash, salt, iterations }, password, this.#bits);
    const final = `c=biws,r=${nonces}`;
    const transcript = `${this.#first},${challenge},${final}`;
    const clientKey = await hmac(hash, salted, "Client Key");
    const serverKey = await hmac(hash, salted, "Server Key");
    const mask = await hmac(hash, await crypto.subtle.digest(hash, clientKey), transcript);
    this.#signature = `v=${base64(await hmac(hash, serverKey, transcript))}`;
    return `${final},p=${base64(clientKey.map((byte, i) => byte ^ mask[i]!))}`;
  }

  /** Compares in constant time. It is synchronous, because other frames can follow welcome at once. */
  verify(signature: string): boolean {
    if (this.#signature?.length !== signature.length) return false;
    let difference = 0;
    for (let i = 0; i < signature.length; i++) difference |= signature.charCodeAt(i) ^ this.#signature.charCodeAt(i);
    return difference === 0;
  }
}

async function hmac(hash: string, secret: BufferSource, text: string): Promise<Bytes> {
  const key = await crypto.subtle.importKey("raw", secret, { name: "HMAC", hash }, false, ["sign"]);
  return new Uint8Array(await crypto.subtle.sign("HMAC", key, utf8(text)));
}
