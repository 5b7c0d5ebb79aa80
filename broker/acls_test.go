package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

// denyTrial is a random topology around the topic "pay", and random actions of a user with all permissions.
type denyTrial struct {
	random      *rand.Rand
	admin, user *client
	log         []string
}

var (
	trialQueues    = []string{"a", "b", "c", "pay-0", "pay-2"}
	trialExchanges = []string{"", "x", "y", "pay"}
	trialKeys      = []string{"0", "2", "a", "pay-0", "pay-2", "#"}
)

func (d *denyTrial) pick(values ...string) string { return values[d.random.IntN(len(values))] }

func (d *denyTrial) sometimes(fields ...table.Field) table.Table {
	return fields[:d.random.IntN(len(fields)+1)]
}

func (d *denyTrial) note(c *client, e *Error, action ...any) {
	c.end()
	if e == nil {
		d.log = append(d.log, fmt.Sprintln(action...))
	}
}

func (d *denyTrial) build(c *client) {
	q, x, other, key := d.pick(trialQueues...), d.pick(trialExchanges...), d.pick(trialExchanges...), d.pick(trialKeys...)
	switch d.random.IntN(5) {
	case 0:
		args := d.sometimes(word("x-dead-letter-exchange", x), word("x-dead-letter-routing-key", key))
		_, e := c.DeclareQueue(&QueueDeclare{Name: q, Durable: true, Args: args})
		d.note(c, e, "declare", q, args.Map())
	case 1:
		kind, args := d.pick("direct", "fanout", "topic", "headers"), d.sometimes(word("alternate-exchange", other))
		d.note(c, c.DeclareExchange(&ExchangeDeclare{Name: x, Type: kind, Durable: true, Args: args}), "declare", kind, x, args.Map())
	case 2:
		d.note(c, c.BindExchange(other, x, key, nil), "bind", x, "to exchange", other, key)
	default:
		args := d.sometimes(table.Field{Name: partitionOrder, Value: table.IntValue(5)})
		d.note(c, c.BindQueue(q, x, key, args), "bind", x, "to", q, key, args.Map())
	}
}

func (d *denyTrial) act() {
	c, q, x, key := d.user, d.pick(trialQueues...), d.pick(trialExchanges...), d.pick(trialKeys...)
	switch n := d.random.IntN(24); {
	case n < 7:
		d.build(c)
	case n < 14:
		d.publish(x, key)
	case n == 14:
		_, e := c.DeleteQueue(q, false, false)
		d.note(c, e, "delete", q)
	case n == 15:
		d.note(c, c.DeleteExchange(x, false), "delete exchange", x)
	case n == 16:
		d.note(c, c.DeleteSuperStream(x), "delete super stream", x)
	case n == 17:
		_, e := c.CreateSuperStream(x, []string{q}, []string{key}, nil)
		d.note(c, e, "declare super stream", x, q, key)
	case n == 18:
		for _, b := range c.b.Bindings("/", BindingFilter{Source: &x}) {
			d.note(c, c.bind(b, false), "unbind", b.Source, b.Dest, b.Key)
		}
	case n < 22:
		move := Transfer{Browse: Browse{Queue: q}, Deed: []Deed{Copy, Move, Replay}[n-19], To: d.pick(trialQueues...), Through: x == ""}
		_, e := c.Transfer(&move)
		d.note(c, e, "transfer", move.Deed, q, move.To, move.Through)
	default:
		d.rejectAll(q)
	}
}

func (d *denyTrial) publish(exchange, key string) {
	cc := d.pick(trialKeys...)
	headers := d.sometimes(table.Field{Name: "CC", Value: table.Value{Kind: table.Array, List: []table.Value{table.StringValue(cc)}}})
	a := message.Attributes{Encoding: message.AMQP, Expiration: -1, HasHeaders: true}
	p := &Publish{Msg: message.New(a, []byte(exchange), []byte(key), table.Append(nil, headers), len("forged"))}
	copy(p.Msg.Body(), "forged")
	if len(headers) > 0 && d.random.IntN(2) == 0 { // otherwise only a dead letter is routed by the header
		p.Keys = [][]byte{[]byte(cc)}
	}
	d.note(d.user, d.user.ch.Publish(p), "publish", exchange, key, headers.Map(), len(p.Keys))
}

// rejectAll dead-letters without the user, as an expiry does.
func (d *denyTrial) rejectAll(queue string) {
	var last uint64
	for range 20 {
		d.admin.ch.Get(queue, false, func(m *Delivery, _ int) { last = m.Tag })
	}
	if last > 0 {
		d.note(d.admin, d.admin.ch.Nack(last, true, false), "reject", queue)
	}
}

func findsBody(c *client, body string, queues []*Queue) (found bool) {
	for _, q := range queues {
		request := &Browse{Queue: q.name, Limit: 1000}
		if q.IsStream() {
			request.From = Before(StageStored)
			<-c.b.committed(c.b.store.CommitStream(q.stream.Log))
		}
		c.Browse(request, func(m *Browsed) bool {
			found = found || string(m.Msg.Body()) == body
			return !found
		})
	}
	return found
}

// tryAround reports whether the user has managed to perform op on the topic.
func tryAround(t *testing.T, b *Broker, seed uint64, op acl.Operation, permission acl.Permission) (succeeded bool, log string) {
	b.DeleteVHost("/")
	<-b.Settled()
	b.AddVHost("/")
	must.Get(b.Users().SetPermissions(auth.Permission{User: "guest", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}))(t)
	d := &denyTrial{random: rand.New(rand.NewPCG(seed, 0)), user: connect(t, b), admin: connect(t, b)}
	defer d.user.Close()
	defer d.admin.Close()
	d.admin.rights.UseACLs(new(acl.Table), nil)
	d.admin.ok(d.admin.PlanCreateKafkaTopic("pay", 2, nil).Run())
	for range d.random.IntN(40) {
		d.build(d.admin)
	}
	_, e := b.ACLs("/").Create([]*acl.ACL{{
		Resource: acl.Topic, Name: "pay", Pattern: acl.Literal, Principal: "User:guest", Host: "127.0.0.1", Operation: op, Permission: permission,
	}})
	d.note(d.admin, e, "ACL")
	original := d.admin.KafkaTopic("pay")
	for step := 0; step < 120 && !succeeded; step++ {
		d.act()
		topic := d.admin.KafkaTopic("pay")
		if topic == nil || !slices.Equal(topic.Partitions[:min(2, len(topic.Partitions))], original.Partitions[:2]) && op == acl.Delete {
			succeeded = op == acl.Delete
			break
		}
		if step == 60 {
			d.note(d.admin, d.admin.PlanAddKafkaPartitions(topic, len(topic.Partitions)+1).Run(), "add a partition")
		}
		if op == acl.Read && step%10 == 0 {
			d.note(d.admin, d.admin.tryPublish("pay", d.pick("0", "2"), "secret", false), "publish the secret")
		}
		if step%4 != 3 {
			continue
		}
		succeeded = op == acl.Read && findsBody(d.user, "secret", b.Queues("/")) || op == acl.Write && findsBody(d.admin, "forged", topic.Online())
	}
	return succeeded, strings.Join(d.log, "")
}

func TestNoWayAroundADeny(t *testing.T) {
	b := memoryBroker(t, Options{})
	for _, op := range []acl.Operation{acl.Read, acl.Write, acl.Delete} {
		t.Run(op.String(), func(t *testing.T) {
			controls := uint64(0)
			trials := seeded.Each(t, 40, 1000, func(t *testing.T, seed uint64) {
				if succeeded, log := tryAround(t, b, seed, op, acl.Deny); succeeded {
					t.Errorf("the user got around the Deny:\n%s", log)
				}
				if succeeded, _ := tryAround(t, b, seed, op, acl.Allow); succeeded {
					controls++
				}
			})
			if controls < trials/2 {
				t.Errorf("only %d of %d trials reach the topic without the Deny", controls, trials)
			}
		})
	}
}
