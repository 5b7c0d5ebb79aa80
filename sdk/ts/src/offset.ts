import { InvalidError } from "./errors.js";
import type { Value } from "./msgpack.js";

/**
 * Where a subscription starts reading a stream: at the oldest message, at the most recent batch, with
 * the next publish, at an offset, at a time, or at an age such as "1h".
 */
export type Offset = "first" | "last" | "next" | number | Date | `${number}${"s" | "m" | "h" | "D" | "M" | "Y"}`;

/** @internal */
export function checkOffset(offset: number): number {
  if (!Number.isSafeInteger(offset) || offset < 0) throw new InvalidError("an offset must be a non-negative integer");
  return offset;
}

/** @internal */
export function encodeOffset(offset: Offset): Value {
  if (typeof offset === "string") return offset;
  if (!(offset instanceof Date)) return checkOffset(offset);
  if (Number.isNaN(offset.getTime())) throw new InvalidError("the offset is an invalid date");
  return { ts: Math.max(offset.getTime(), 0) };
}
