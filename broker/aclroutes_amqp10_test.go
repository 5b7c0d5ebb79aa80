package broker

import (
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/must"
)

// An AMQP 1.0 message has three places for the header CC, and each can hide the next one.
func TestRoutingKeysOfAMQP10DoNotLeadAroundADeny(t *testing.T) {
	// These are encoded sections, and entries of their maps.
	section := func(descriptor, entry string) string {
		return "\x00\x53" + descriptor + "\xc1" + string([]byte{byte(len(entry) + 1), 2}) + entry
	}
	original := func(key string) string {
		keys := table.Value{Kind: table.Array, List: []table.Value{table.StringValue(key)}}
		encoded := table.Append(nil, table.Table{{Name: "CC", Value: keys}})
		return "\xa3\x0fx-basic-headers\xa0" + string([]byte{byte(len(encoded))}) + string(encoded)
	}
	const (
		annotations = "\x72"
		pay         = "\xc0\x06\x01\xa1\x03pay"
		cc          = "\xa3\x04x-cc" + pay
		note        = "\xa3\x06x-note\xa1\x03pay"
		noOriginals = "\xa3\x0fx-basic-headers\x40"
		body        = "\x00\x53\x75\xa0\x06forged"
	)
	property := section("\x74", "\xa1\x02CC"+pay)
	for _, c := range []struct {
		name, queue, sections, modified string
		refused                         bool
	}{
		{"consumer adds a key", "work", "", cc, true},
		{"consumer adds an original header", "work", "", original("pay"), true},
		{"consumer uncovers a property", "work", section(annotations, original("other")) + property, noOriginals, true},
		{"consumer adds a note", "work", section(annotations, original("other")), note, false},
		{"dead-letter key replaces an annotation", "first", section(annotations, cc), "", false},
		{"dead-letter key replaces a property", "first", property, "", false},
		{"dead-letter key replaces an original header", "first", section(annotations, original("pay")), "", false},
		{"dead-letter key replaces all three", "first", section(annotations, cc) + property, original("pay"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := memoryBroker(t, Options{})
			b.codecs[message.AMQP10] = amqp10.Codec{}
			user, admin := connect(t, b), connect(t, b)
			admin.rights.UseACLs(new(acl.Table), nil)
			admin.ok(admin.PlanCreateKafkaTopic("pay", 2, nil).Run())
			admin.declare(QueueDeclare{Name: "work", Args: table.Table{word("x-dead-letter-exchange", "amq.direct")}})
			admin.declare(QueueDeclare{Name: "first", Args: table.Table{word("x-dead-letter-exchange", ""), word("x-dead-letter-routing-key", "work")}})
			admin.ok(admin.BindQueue("pay-0", "amq.direct", "pay", nil))
			_, e := b.ACLs("/").Create([]*acl.ACL{{
				Resource: acl.Topic, Name: "pay", Pattern: acl.Literal, Principal: "User:guest", Host: "127.0.0.1", Operation: acl.Write, Permission: acl.Deny,
			}})
			admin.ok(e)

			var m amqp10.Message
			must.Succeed(t, m.Parse([]byte(c.sections+body)))
			attributes := message.Attributes{Encoding: message.AMQP10, Expiration: -1, HasHeaders: true}
			user.ok(user.ch.Publish(&Publish{Msg: new(amqp10.Converter).Store(&m, attributes, nil, []byte(c.queue))}))
			user.end()
			reject := func(queue, modified string) {
				var tag uint64
				_, e := user.ch.Get(queue, false, func(d *Delivery, _ int) { tag = d.Tag })
				user.ok(e)
				if tag == 0 {
					t.Fatalf("the message has not reached %s", queue)
				}
				if modified != "" {
					e = user.ch.Annotate(tag, []byte(modified), 1<<16)
					if (e != nil) != c.refused || e != nil && e.Kind != AccessRefused {
						t.Errorf("the annotations got %v, want refused: %t", e, c.refused)
					}
				}
				user.ok(user.ch.Nack(tag, false, false))
				user.end()
			}
			reject(c.queue, c.modified)
			if c.queue == "first" {
				reject("work", "")
			}
			partition, _ := admin.queue("pay-0")
			if findsBody(admin, "forged", []*Queue{partition}) {
				t.Error("the message has reached the denied topic")
			}
		})
	}
}

// A consumer with AMQP 1.0 can also annotate a message of another protocol.
func TestAnnotationsDoNotLeadAroundADeny(t *testing.T) {
	b := memoryBroker(t, Options{})
	user, admin := connect(t, b), connect(t, b)
	admin.rights.UseACLs(new(acl.Table), nil)
	admin.ok(admin.PlanCreateKafkaTopic("pay", 2, nil).Run())
	admin.declare(QueueDeclare{Name: "plain"})
	admin.declare(QueueDeclare{Name: "work", Args: table.Table{word("x-dead-letter-exchange", "amq.direct")}})
	admin.ok(admin.BindQueue("pay-0", "amq.direct", "pay", nil))
	_, e := b.ACLs("/").Create([]*acl.ACL{{
		Resource: acl.Topic, Name: "pay", Pattern: acl.Literal, Principal: "User:guest", Host: "127.0.0.1", Operation: acl.Write, Permission: acl.Deny,
	}})
	admin.ok(e)
	const cc, note = "\xa3\x04x-cc\xc0\x06\x01\xa1\x03pay", "\xa3\x06x-note\xa1\x03pay" // encoded entries of a map
	for _, c := range []struct {
		queue, annotations string
		refused            bool
	}{{"work", cc, true}, {"work", note, false}, {"plain", cc, false}} {
		user.publish("", c.queue, "forged")
		user.end()
		var tag uint64
		_, e := user.ch.Get(c.queue, false, func(d *Delivery, _ int) { tag = d.Tag })
		user.ok(e)
		e = user.ch.Annotate(tag, []byte(c.annotations), 1<<16)
		if (e != nil) != c.refused || e != nil && e.Kind != AccessRefused {
			t.Errorf("%q in %s: %v", c.annotations, c.queue, e)
		}
	}
}
