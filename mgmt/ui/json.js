// JSON handling that preserves 64-bit integers.

// Older browsers lack this function, and so does the type checker's library.
const { rawJSON } = /** @type {{ rawJSON?: (text: string) => object }} */ (JSON);

/** An integer beyond 2^53. It prints and serializes exactly; arithmetic on it is approximate. */
export class LargeInt {
  /** @param {string} digits */
  constructor(digits) {
    this.digits = digits;
  }
  valueOf() {
    return Number(this.digits);
  }
  toString() {
    return this.digits;
  }
  toJSON() {
    return rawJSON?.(this.digits);
  }
}

/** @param {string} text */
export function parseNumber(text) {
  const large = rawJSON && /^-?[1-9]\d*$/.test(text) && !Number.isSafeInteger(Number(text));
  return large ? new LargeInt(text) : Number(text);
}

/** @param {string} _key @param {unknown} v @param {{ source: string }} [context] */
const revive = (_key, v, context) =>
  typeof v === "number" && context ? parseNumber(context.source) : v;

/** @param {string} text */
export function parseJSON(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text); // a reviver is slow
  return JSON.parse(text, revive);
}

/** Changes only the whitespace of JSON, and returns other text as it is. @param {string} text */
export function indent(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  // The cap keeps the output of deeply nested input linear in size.
  /** @param {number} change */
  const newline = (change) => `\n${"  ".repeat(Math.min((depth += change), 20))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + newline(1);
    if (token === "}" || token === "]") return newline(-1) + token;
    if (token === ",") return token + newline(0);
    return token === ":" ? ": " : token.trim();
  });
}
