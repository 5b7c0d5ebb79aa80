package previous

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
)

// step is one action of a client or an operator. Every subsequence of a program is valid.
type step struct {
	kind string
	text string
	run  func(*player)
}

type object = map[string]any

// The last queue has no limits, and is the usual dead-letter target.
var queues = []string{"a", "b", "c", "dead"}

// profile biases a program. With one distribution for all, few messages would reach a delivery
// limit before an operator or another limit removes them.
type profile struct {
	sizes      []int  // of bodies
	actions    string // repeated by their weight
	types      string // likewise
	targetOdds int    // one in targetOdds queues has a dead-letter target
}

const allActions = "publish publish crash crash crash close get get move move copy copy delete replay replay policy policy restart purge recreate"

var profiles = []profile{
	{[]int{10, 1000, 60_000}, allActions, "classic quorum", 2},
	{[]int{10, 1 << 20, 1 << 20}, "publish publish publish crash crash crash crash close policy restart", "quorum", 5},
	{[]int{10, 60_000, 1<<20 - 1, 1 << 20, 2 << 20}, allActions, "classic quorum", 2},
}

// generator avoids results that depend on a timer or on the order of goroutines:
//   - The only TTL is 0, and streams stay within one segment, which retention never removes.
//   - Dead letters go only to later queues, at most once, and policies do not change their target.
//     It is never a stream, which would show them only after a commit that no client waits for.
//   - Restarts are clean, because a kill can lose acknowledgements.
type generator struct {
	*rand.Rand
	profile
	steps    []step
	stream   string          // the queue that is a stream, or ""
	isTarget map[string]bool // of dead letters
	messages int
}

func generate(seed uint64) []step {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), isTarget: map[string]bool{}}
	g.profile = profiles[seed%uint64(len(profiles))]
	g.stream = pick(g, "", "a")
	for i := range queues {
		g.declare(i)
	}
	// Several steps in a row use one queue, so that it reaches its limits.
	for range 5 {
		i := pick(g, 0, 1, 1, 2, 2, 3)
		g.publish(queues[i])
		for range 1 + g.IntN(4) {
			g.act(i)
		}
	}
	for _, q := range queues {
		g.crash(q, 100, 1) // compares the complete bodies
	}
	return g.steps
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *generator) add(kind, text string, run func(*player)) {
	g.steps = append(g.steps, step{kind, strings.TrimSpace(text), run})
}

func (g *generator) act(i int) {
	q := queues[i]
	action := pick(g, strings.Fields(g.actions)...)
	switch action {
	case "publish":
		g.publish(q)
	case "crash":
		g.crash(q, pick(g, 1, 2, 10), 1+g.IntN(4))
	case "close":
		prefetch := pick(g, 1, 2, 10)
		text := fmt.Sprintf("consume %s prefetch=%d, then close the connection with the API", q, prefetch)
		g.add("close", text, func(p *player) { p.close(q, prefetch) })
	case "get":
		outcome := pick(g, "ack", "reject", "reject", "requeue")
		count := 1 + g.IntN(3)
		g.add("get", fmt.Sprintf("get %s count=%d %s", q, count, outcome), func(p *player) { p.get(q, count, outcome) })
	case "move", "copy", "delete":
		g.transfer(action, q, queues[(i+1+g.IntN(3))%len(queues)])
	case "replay":
		g.transfer("replay", "dead", q)
	case "policy":
		g.policy(queues[i%3])
	case "restart":
		g.add("restart", "restart", (*player).restart)
	case "purge":
		g.operate("DELETE", "/queues/%2F/"+q+"/contents", nil, "purge", q)
	case "recreate":
		g.operate("DELETE", "/queues/%2F/"+q, nil, "delete-queue", q)
		g.declare(i)
	}
}

func (g *generator) declare(i int) {
	q := queues[i]
	args := object{}
	kind := pick(g, strings.Fields(g.types)...)
	switch q {
	case "dead":
	case g.stream:
		kind = "stream"
		args["x-max-length-bytes"] = pick(g, 1000, 100_000, 100<<20)
	default:
		args = g.limits("x-", kind == "quorum")
		if g.oneIn(6) {
			args["x-message-ttl"] = 0
		}
		if g.oneIn(g.targetOdds) {
			target := pick(g, "dead", "dead", "dead", queues[i+1], "missing")
			g.isTarget[target] = true
			args["x-dead-letter-exchange"] = ""
			args["x-dead-letter-routing-key"] = target
		}
	}
	args["x-queue-type"] = kind
	g.add("declare", "declare "+q+" "+toJSON(args), func(p *player) { p.declare(q, args) })
}

func (g *generator) limits(prefix string, withDeliveryLimit bool) object {
	limits := object{prefix + "overflow": pick(g, "drop-head", "drop-head", "reject-publish", "reject-publish-dlx")}
	if g.oneIn(2) {
		limits[prefix+"max-length"] = pick(g, 1, 2, 5)
	}
	if g.oneIn(4) {
		limits[prefix+"max-length-bytes"] = pick(g, 100_000, 3<<20)
	}
	if withDeliveryLimit && !g.oneIn(4) {
		limits[prefix+"delivery-limit"] = g.IntN(3)
	}
	return limits
}

func (g *generator) publish(q string) {
	sizes := make([]int, 1+g.IntN(5))
	for i := range sizes {
		sizes[i] = pick(g, g.sizes...)
	}
	first := g.messages
	g.messages += len(sizes)
	mode := pick[uint8](g, 1, 2, 2)
	text := fmt.Sprintf("publish %s first=m%d sizes=%v delivery-mode=%d", q, first, sizes, mode)
	g.add("publish", text, func(p *player) { p.publish(q, first, sizes, mode) })
}

func (g *generator) crash(q string, prefetch, times int) {
	text := fmt.Sprintf("consume %s prefetch=%d, then drop the socket", q, prefetch)
	for range times {
		g.add("crash", text, func(p *player) { p.crash(q, prefetch) })
	}
}

func (g *generator) transfer(action, from, to string) {
	limit := pick(g, 2, 10, 10)
	if g.isTarget[from] && from != "dead" {
		limit = 1 // returning dead letters would race with the rest of the action for the source's room
	}
	body := object{"all": true, "to": to}
	args := []string{action, from, to, "--all"}
	switch action {
	case "delete":
		body = object{"all": true}
		args = []string{"delete-messages", from, "--all"}
	case "replay": // to one queue, because the dead letters of several have no common order
		body = object{"filter": object{"headers": object{"x-last-death-queue": to}}}
		args = []string{action, from, "-H", "x-last-death-queue=" + to}
	}
	body["limit"] = limit
	g.operate("POST", "/queues/%2F/"+from+"/messages/"+action, body, append(args, fmt.Sprint("--limit=", limit))...)
}

func (g *generator) policy(q string) {
	if g.oneIn(4) {
		g.operate("DELETE", "/policies/%2F/"+q, nil, "delete-policy", q)
		return
	}
	pattern := "^" + q + "$"
	limits := g.limits("", true)
	g.operate("PUT", "/policies/%2F/"+q, object{"pattern": pattern, "definition": limits}, "set-policy", q, pattern, toJSON(limits))
}

// operate adds either an HTTP request or the equivalent ctl command.
func (g *generator) operate(method, path string, body any, args ...string) {
	kind := args[0]
	if g.oneIn(2) {
		text := strings.TrimSuffix(method+" /api"+path+" "+toJSON(body), "null")
		g.add(kind, text, func(p *player) { p.request("response", method, "/api"+path, body) })
		return
	}
	if g.oneIn(3) {
		args = append(args, "--json")
	}
	g.add(kind, "ctl "+strings.Join(args, " "), func(p *player) { p.ctl(args) })
}

func toJSON(value any) string {
	text, _ := json.Marshal(value) // cannot fail for maps, strings and numbers
	return string(text)
}
