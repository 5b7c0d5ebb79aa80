package oracle

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/policy"
)

// TestRandomCombinations is TestRandom for one queue that combines priorities, TTLs, length limits,
// delayed retries, purges and policy changes. A consumer of its dead letters shows each removal.
func TestRandomCombinations(t *testing.T) { playRandom(t, combine, 100) }

// combination generates such a script. Each lifetime and delay either outlasts the script or ends
// before the next step, so the result does not depend on the brokers' speed. The generator avoids the
// cases in differences.txt.
type combination struct {
	generator
	isQuorum, priorities, retries, shortTTL bool

	prefetch             int
	subscribed, governed bool
}

const (
	briefMillis = 50
	briefWait   = "quiet 150ms"
)

func combine(seed uint64) *script {
	c := &combination{generator: generator{Rand: rand.New(rand.NewPCG(seed, 1))}}
	c.isQuorum = !c.chance(3)
	c.priorities = !c.chance(3)
	c.retries = c.isStrict() && c.chance(2)
	c.shortTTL = c.chance(5) && (c.isQuorum || !c.priorities)
	c.prefetch = 1 + c.IntN(3)

	args := append(c.settings(), `dead-letter-exchange=S""`, `dead-letter-routing-key=S"dead"`)
	if c.isQuorum { // RabbitMQ's reject-publish is not exact there
		args = append(args, `queue-type=S"quorum"`)
	} else {
		args = append(args, fmt.Sprintf("overflow=S%q", c.one("drop-head", "drop-head", "reject-publish", "reject-publish-dlx")))
	}
	if c.priorities && !c.isQuorum {
		args = append(args, "max-priority=I9")
	}
	c.add(`d 1 queue.declare queue="dead" durable`)
	c.add(`d 1 basic.consume queue="dead" consumer-tag="dead" no-ack`)
	c.add(`b 1 queue.declare queue="q" durable arguments={x-%s}`, strings.Join(args, " x-"))
	c.add("b 1 confirm.select")
	for range steps {
		c.act()
	}
	c.add(`c 1 basic.consume queue="q" consumer-tag="rest" no-ack`)
	return c.script(seed)
}

// isStrict reports whether the queue is a quorum queue of RabbitMQ 4.3.
func (c *combination) isStrict() bool { return c.isQuorum && series == policy.RabbitMQ43 }

// settings returns keys that are valid in a policy and, with a prefix, as arguments.
func (c *combination) settings() (keys []string) {
	length := c.IntN(5)
	if c.retries { // RabbitMQ's queue hangs once its waiting retries alone exceed the limit
		length = max(length, c.prefetch)
	}
	if c.chance(4) {
		length = 1000
	}
	keys = append(keys, fmt.Sprintf("max-length=I%d", length))
	if c.chance(4) && !c.isStrict() {
		keys = append(keys, fmt.Sprintf("max-length-bytes=I%d", c.IntN(16)))
	}
	if c.shortTTL && c.chance(2) {
		keys = append(keys, fmt.Sprintf("message-ttl=I%d", briefMillis))
	} else if c.chance(4) {
		keys = append(keys, fmt.Sprintf("message-ttl=I%d", aLongTime))
	}
	if c.isQuorum && c.chance(3) {
		keys = append(keys, fmt.Sprintf("delivery-limit=I%d", c.IntN(3)))
	}
	if c.retries && !c.chance(4) {
		keys = append(keys, fmt.Sprintf("delayed-retry-type=S%q", c.one("all", "all", "failed", "returned")),
			fmt.Sprintf("delayed-retry-min=I%d", briefMillis))
	}
	return keys
}

func (c *combination) act() {
	switch n := c.IntN(20); {
	case n < 10:
		c.message()
	case n == 10 && !c.isQuorum && c.chance(2):
		c.add(`c 1 basic.get queue="q"`)
		c.add("c 1 basic.nack delivery-tag=$0 requeue")
	case n == 10:
		c.add(`c 1 basic.get queue="q" no-ack`)
	case n == 11 && c.chance(3):
		c.add(`b 1 queue.purge queue="q"`)
	case n <= 12 && c.governed && c.chance(2):
		c.governed = false
		c.add(`unpolicy name="p"`)
	case n <= 12:
		c.governed = true
		c.add(`policy name="p" pattern="^q$" apply-to="queues" definition={%s}`, strings.Join(c.settings(), " "))
	case !c.subscribed:
		c.subscribed = true
		c.add("a 1 basic.qos prefetch-count=%d", c.prefetch)
		c.add(`a 1 basic.consume queue="q" consumer-tag="t"`)
	case n <= 14:
		c.add("a 1 basic.%s delivery-tag=$0", c.one("ack", "ack", "reject"))
	case c.retries && c.prefetch > 1: // retries that are due together have another order
		c.timedStep(true, fmt.Sprintf("a 1 basic.%s delivery-tag=%s requeue", c.one("nack", "reject"), c.one("$0", "$-1")))
	case n == 15:
		c.subscribed = false
		c.timedStep(c.retries, "a 1 channel.close reply-code=200")
	default:
		how := c.one("nack delivery-tag=$0", "nack delivery-tag=$-1 multiple", "reject delivery-tag=$-1")
		c.timedStep(c.retries, "a 1 basic."+how+" requeue")
	}
}

func (c *combination) message() {
	c.bodies++
	line := fmt.Sprintf(`b 1 publish routing-key="q" "m%d" delivery-mode=%s`, c.bodies, c.one("1", "2"))
	expires := c.chance(3)
	if expires && c.chance(4) && !c.isStrict() {
		line += ` expiration="0"`
	} else if expires {
		line += fmt.Sprintf(` expiration="%d"`, briefMillis)
	}
	// In a classic queue, RabbitMQ sets no timer for a message that overtakes others.
	if c.priorities && (c.isQuorum || !expires) {
		line += c.one("", " priority=1", " priority=5", " priority=9")
	}
	c.timedStep(expires || c.shortTTL, line)
}

// timedStep adds a step, and lets the lifetime or delay pass that it may start.
func (c *combination) timedStep(startsTimer bool, line string) {
	if startsTimer {
		line = "+" + line + "\n" + briefWait
	}
	c.add("%s", line)
}
