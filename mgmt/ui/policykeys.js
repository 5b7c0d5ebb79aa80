// The keys of policy definitions. A test compares these lists with the broker's.
const OPERATOR_KEYS = `delayed-retry-backoff delayed-retry-jitter delayed-retry-max delayed-retry-min delayed-retry-type
  delivery-limit expires local-retention-bytes local-retention-ms max-in-memory-bytes max-in-memory-length max-length
  max-length-bytes message-ttl overflow queue-version target-group-size`;
const OTHER_KEYS = `alternate-exchange cache-size cache-ttl consumer-timeout dead-letter-exchange
  dead-letter-routing-key dead-letter-strategy deduplication-by expire-anywhere initial-cluster-size
  max-age message-deduplication queue-leader-locator queue-master-locator queue-mode
  stream-filter-size-bytes stream-max-segment-size-bytes consumer-disconnected-timeout delayed-routing
  federation-upstream federation-upstream-pattern federation-upstream-set cleanup-policy retention-ms segment-ms
  delete-retention-ms min-compaction-lag-ms max-compaction-lag-ms min-cleanable-dirty-ratio x-message-deduplication`;

/** @param {boolean} operator */
export const policyKeys = (operator) => (operator ? OPERATOR_KEYS : `${OPERATOR_KEYS} ${OTHER_KEYS}`).split(/\s+/).sort();

/** @param {string} a @param {string} b */
function editDistance(a, b) {
  let row = [...Array(b.length + 1).keys()];
  for (const letter of a) {
    const next = [row[0] + 1];
    for (let j = 0; j < b.length; j++) next.push(Math.min(next[j] + 1, row[j + 1] + 1, row[j] + Number(letter !== b[j])));
    row = next;
  }
  return row.at(-1);
}

/** Throws for the first invalid key. An imported policy may keep those of its current definition.
 * @param {object} definition @param {boolean} operator @param {object} [current] */
export function checkPolicyKeys(definition, operator, current = {}) {
  const valid = policyKeys(operator);
  const key = Object.keys(definition).find((k) => !valid.includes(k) && !Object.hasOwn(current, k));
  if (key === undefined) return;
  if (policyKeys(false).includes(key)) throw new Error(`An operator policy cannot set "${key}". Use a policy.`);
  const [closest] = valid.sort((a, b) => editDistance(key, a) - editDistance(key, b));
  throw new Error(`Unknown policy key "${key}".${editDistance(key, closest) <= 3 ? ` Did you mean "${closest}"?` : ""}`);
}
