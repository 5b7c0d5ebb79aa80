// The keys of policy definitions.
import { POLICY_KEYS } from "./queuekeys.js";

/** @param {boolean} operator */
export const policyKeys = (operator) =>
  Object.keys(POLICY_KEYS)
    .filter((key) => !operator || POLICY_KEYS[key])
    .sort();

/** @param {string} a @param {string} b */
function editDistance(a, b) {
  let row = [...Array(b.length + 1).keys()];
  for (const letter of a) {
    const next = [row[0] + 1];
    for (let j = 0; j < b.length; j++)
      next.push(Math.min(next[j] + 1, row[j + 1] + 1, row[j] + Number(letter !== b[j])));
    row = next;
  }
  return row[b.length];
}

/** Throws for the first invalid key. An imported policy may keep those of its current definition.
 * @param {object} definition @param {boolean} operator @param {object} [current] */
export function checkPolicyKeys(definition, operator, current = {}) {
  const valid = policyKeys(operator);
  const key = Object.keys(definition).find((k) => !valid.includes(k) && !Object.hasOwn(current, k));
  if (key === undefined) return;
  if (policyKeys(false).includes(key))
    throw new Error(`An operator policy cannot set "${key}". Use a policy.`);
  const [closest] = valid.sort((a, b) => editDistance(key, a) - editDistance(key, b));
  throw new Error(
    `Unknown policy key "${key}".${editDistance(key, closest) <= 3 ? ` Did you mean "${closest}"?` : ""}`,
  );
}
