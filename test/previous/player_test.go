package previous

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// player runs steps on one broker. No client stays connected between two steps.
type player struct {
	t      *testing.T
	broker *brokertest.Broker
	queues map[string]queueState // as of the last settle
	seen   observations          // in the current step

	keepsOversized bool // see release
}

type queueState struct {
	Name      string `json:"name"`
	Type      string `json:"type"`
	Arguments object `json:"arguments"`
	Policy    object `json:"effective_policy_definition"`
	Consumers int    `json:"consumers"`
	Messages  int    `json:"messages"`
	Ready     int    `json:"messages_ready"`
	Unacked   int    `json:"messages_unacknowledged"`
	Retained  int    `json:"messages_dlx"`

	ReadyBytes    int `json:"message_bytes_ready"`
	RetainedBytes int `json:"message_bytes_dlx"`
}

// retainsTooMuch reports whether retained dead letters exceed a length limit. The programs retain
// only oversized messages. A publish displaces those at once, but after a policy change or a
// requeue the retry timer drops them, up to a second later.
func (q queueState) retainsTooMuch() bool {
	return q.Retained > 0 &&
		(q.exceeds("max-length", q.Ready+q.Retained) || q.exceeds("max-length-bytes", q.ReadyBytes+q.RetainedBytes))
}

// exceeds checks both the argument and the policy key, because the lower value applies.
func (q queueState) exceeds(key string, amount int) bool {
	for _, value := range []any{q.Arguments["x-"+key], q.Policy[key]} {
		if limit, set := value.(float64); set && float64(amount) > limit {
			return true
		}
	}
	return false
}

// play returns the results of a step, and the state of all queues after it.
func (p *player) play(s step) observations {
	p.seen = nil
	s.run(p)
	p.settle()
	for _, q := range queues {
		p.seen.add(q, toJSON(p.queues[q]))
	}
	for _, q := range queues {
		if p.queues[q].Ready > 0 {
			p.request(q+".browse", "GET", "/api/queues/%2F/"+q+"/messages?truncate=4", nil)
		}
	}
	return p.seen
}

// settle waits until the broker has finished all effects of the previous action.
func (p *player) settle() {
	must.Succeed(p.t, must.Poll(time.Millisecond, must.Timeout, func() error {
		// The state counts only if it is the same before and after an idle moment.
		before := p.readQueues()
		for _, q := range p.queues {
			expiring := q.Ready > 0 && q.Arguments["x-message-ttl"] != nil
			dropping := !p.keepsOversized && q.retainsTooMuch()
			if q.Consumers > 0 || q.Unacked > 0 || expiring || dropping {
				return fmt.Errorf("queue has not settled: %+v", q)
			}
		}
		if stack := p.busyGoroutine(); stack != "" {
			return fmt.Errorf("the broker is still working:\n%s", stack)
		}
		after := p.readQueues()
		if after != before {
			return fmt.Errorf("the queues are still changing: %s", after)
		}
		return nil
	}))
}

func (p *player) readQueues() string {
	var states []queueState
	p.broker.API.Get(p.t, "/api/queues", &states)
	p.queues = map[string]queueState{}
	for _, q := range states {
		p.queues[q.Name] = q
	}
	return toJSON(p.queues)
}

// parked matches a goroutine that waits for work. The journal's writer does so in a system call.
var parked = regexp.MustCompile(`^goroutine \d+ \[(select|chan receive|sync\.Cond\.Wait|sync\.WaitGroup\.Wait)|\(\*Event\)\.Wait`)

// busyGoroutine returns the stack of a goroutine that has work in the broker or the journal, or "".
// Large or paged dead letters are forwarded in the background, and no queue counts them meanwhile.
// The dump stops the world, so it cannot miss work that passes between goroutines.
func (p *player) busyGoroutine() string {
	for stack := range strings.SplitSeq(p.broker.API.Call(p.t, "GET", "/api/pprof/goroutine?debug=2", nil), "\n\n") {
		inCore := strings.Contains(stack, "firemq/firemq/broker") || strings.Contains(stack, "firemq/firemq/journal")
		awaitsDisk := strings.Contains(stack, ".awaitRoom(")
		if inCore && !parked.MatchString(stack) || awaitsDisk {
			return stack
		}
	}
	return ""
}

// awaitsRetry reports whether a timer could forward a retained dead letter during a later step.
func (p *player) awaitsRetry() bool {
	for _, q := range p.queues {
		if q.Retained > 0 && q.Arguments["x-dead-letter-exchange"] != nil {
			return true
		}
	}
	return false
}

// connect runs a client, and records its error.
func (p *player) connect(client func(*amqp.Channel, net.Conn) error) {
	socket := must.Get(net.Dial("tcp", p.broker.Addr("amqp")))(p.t)
	defer socket.Close()
	// A broker that never responds must not block the client for good.
	timeout := time.AfterFunc(must.Timeout, func() { socket.Close() })
	defer timeout.Stop()
	dial := func(_, _ string) (net.Conn, error) { return socket, nil }
	conn := must.Get(amqp.DialConfig(p.broker.AMQPURL, amqp.Config{Dial: dial, Heartbeat: must.Timeout}))(p.t)
	defer conn.Close()
	err := client(must.Get(conn.Channel())(p.t), socket)
	p.seen.add("error", fmt.Sprint(err))
}

func (p *player) declare(q string, args object) {
	p.connect(func(ch *amqp.Channel, _ net.Conn) error {
		_, err := ch.QueueDeclare(q, true, false, false, false, args)
		return err
	})
}

func (p *player) publish(q string, first int, sizes []int, mode uint8) {
	p.connect(func(ch *amqp.Channel, _ net.Conn) error {
		must.Succeed(p.t, ch.Confirm(false))
		for i, size := range sizes {
			id := fmt.Sprint("m", first+i)
			body := bytes.Repeat([]byte(id), size/len(id)+1)[:size]
			confirm, err := ch.PublishWithDeferredConfirm("", q, false, false, amqp.Publishing{MessageId: id, DeliveryMode: mode, Body: body})
			if err != nil {
				return err
			}
			p.seen.add(id+".confirmed", fmt.Sprint(confirm.Wait()))
			p.settle()
		}
		return nil
	})
}

func (p *player) get(q string, count int, outcome string) {
	p.connect(func(ch *amqp.Channel, _ net.Conn) error {
		for i := range min(count, p.queues[q].Ready) {
			d, found, err := ch.Get(q, false)
			p.received(i, d)
			if !found {
				return err
			}
			if outcome == "ack" {
				must.Succeed(p.t, d.Ack(false))
			} else {
				must.Succeed(p.t, d.Reject(outcome == "requeue"))
			}
			p.settle()
		}
		return nil
	})
}

func (p *player) crash(q string, prefetch int) { p.consume(q, prefetch, func() {}) }

// close is an operator's response to a stuck consumer. The reason of a refusal is for people, so only
// the status is compared.
func (p *player) close(q string, prefetch int) {
	p.consume(q, prefetch, func() {
		status, _ := p.broker.API.Request("DELETE", "/api/connections/username/guest", nil)
		p.seen.add("close.status", fmt.Sprint(status))
	})
}

// consume receives all deliveries that the prefetch allows, calls then, and closes the socket.
func (p *player) consume(q string, prefetch int, then func()) {
	p.connect(func(ch *amqp.Channel, socket net.Conn) error {
		must.Succeed(p.t, ch.Qos(prefetch, 0, false))
		args := amqp.Table{}
		if p.queues[q].Type == "stream" {
			args["x-stream-offset"] = "first"
		}
		deliveries, err := ch.Consume(q, "worker", false, false, false, false, args)
		if err != nil {
			return err
		}
		for i := range min(prefetch, p.queues[q].Ready) {
			p.received(i, <-deliveries)
		}
		then()
		socket.Close() // the client may have closed it after the broker's close
		return nil
	})
}

func (p *player) received(i int, d amqp.Delivery) {
	p.seen.add(fmt.Sprintf("delivery[%d]", i), toJSON(object{
		"id": d.MessageId, "size": len(d.Body), "crc": crc32.ChecksumIEEE(d.Body), "mode": d.DeliveryMode,
		"exchange": d.Exchange, "key": d.RoutingKey, "redelivered": d.Redelivered, "headers": d.Headers,
	}))
}

func (p *player) request(name, method, path string, body any) {
	status, text := p.broker.API.Request(method, path, body)
	if status == 0 {
		p.t.Fatalf("%s %s: %s", method, path, text)
	}
	p.seen.add(name+".status", fmt.Sprint(status))
	p.seen.add(name, text)
}

// ctl uses the broker's own binary. Output for people can be reworded, so only JSON is compared.
func (p *player) ctl(args []string) {
	o := p.broker.Options
	env := append([]string{"FIREMQ_HTTP_URL=" + p.broker.HTTPURL}, o.Env...)
	result := brokertest.RunBinary(p.t, o.Binary, "", env, append([]string{"ctl"}, args...)...)
	if result.Code == 2 { // both binaries could agree on that, and compare nothing
		p.t.Fatalf("%s ctl %q: invalid usage: %s", o.Binary, args, result.Stderr)
	}
	p.seen.add("exit", fmt.Sprint(result.Code))
	if json.Valid([]byte(result.Stdout)) {
		p.seen.add("output", result.Stdout)
	}
}

func (p *player) restart() {
	p.broker.Stop(p.t)
	p.broker.Start(p.t)
}
