package amqp10

import (
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

func TestSASL(t *testing.T) {
	for _, c := range []struct {
		remote, input string
		closed        bool
		want          []string
	}{
		{"::1", wire.HeaderAMQP, true, nil},
		{"::1", login("ANONYMOUS", ""), false, []string{"[PLAIN,AMQPLAIN,ANONYMOUS]", "outcome [0]"}},
		{"192.0.2.1", login("ANONYMOUS", ""), true, []string{"[PLAIN,AMQPLAIN]", "outcome [1]"}},
		{"::1", login("AMQPLAIN", "\x05LOGINS\x00\x00\x00\x05guest\x08PASSWORDS\x00\x00\x00\x05guest"), false, []string{"", "outcome [0]"}},
		{"::1", login("PLAIN", "") + frame(wire.DescSASLResponse, "", []byte("\x00guest\x00guest")), false, []string{"", "challenge", "outcome [0]"}},
		{"::1", login("PLAIN", "admin\x00guest\x00guest"), true, []string{"", "outcome [1]"}},
		{"::1", login("EXTERNAL", ""), true, []string{"", "outcome [1]"}},
		{"::1", login("PLAIN", "\x00guest\x00wrong") + wire.HeaderAMQP + frame(wire.DescOpen, "", "c"), true, []string{"", "outcome [1]"}},
		{"::1", wire.HeaderSASL + frame(wire.DescOpen, "", "c"), true, []string{"mechanisms"}},
	} {
		client := newClient(t, broker.Options{}, net.ParseIP(c.remote))
		if client.expect(c.input, append([]string{"header"}, c.want...)...); client.out.Closed != c.closed {
			t.Errorf("%q: closed is %t", c.input, client.out.Closed)
		}
	}
}

func TestTimeouts(t *testing.T) {
	c := connect(t, broker.Options{})
	c.OnTick(int64(59 * time.Second))
	c.expect("")
	c.OnTick(int64(62 * time.Second))
	c.expect("", "close amqp:resource-limit-exceeded idle")

	c = newClient(t, broker.Options{}, net.IPv6loopback)
	c.OnTick(1)
	if c.OnTick(int64(2 * time.Second)); !c.out.Closed {
		t.Error("an unfinished handshake has no deadline")
	}
}

func TestClientMayCloseTheSocketFirst(t *testing.T) {
	c := connect(t, broker.Options{})
	c.expect(frame(wire.DescClose, ""), "close")
	c.OnTick(1)
	if c.out.Closed {
		t.Fatal("the broker closed the socket at once")
	}
	c.OnTick(int64(3 * time.Second))
	if !c.out.Closed || c.out.Aborted != nil {
		t.Errorf("after the timeout: closed %t, aborted with %v", c.out.Closed, c.out.Aborted)
	}
}

// violations lists invalid input, then the responses.
func violations() map[string][]string {
	var deep any
	for range 100 {
		deep = wire.List{deep}
	}
	annotations := func(key string, v any) string {
		return string(wire.Append(nil, wire.Described{Descriptor: wire.DescMessageAnnotations, Value: wire.Map{wire.Symbol(key), v}}))
	}
	long, transaction := annotations("x-long", make([]byte, maxMetadata)), wire.Composite(wire.DescTransactionalState, []byte("t"))
	pair := attachSender(2, managementAddress) + attachReceiver(3, managementAddress)
	return map[string][]string{
		"oversized frame":      {"\x7f\x00\x00\x00\x02\x00\x00\x00", "close framing-error"},
		"data offset":          {"\x00\x00\x00\x08\x01\x00\x00\x00", "close framing-error"},
		"SASL after open":      {frame(wire.DescSASLInit, "", "PLAIN"), "close framing-error"},
		"garbage":              {"\x00\x00\x00\x09\x02\x00\x00\x00\xff", "close decode-error"},
		"unknown performative": {frame(0x19, ""), "close decode-error"},
		"nested performative":  {frame(wire.DescFlow, "", deep), "close decode-error nested"},
		"missing field":        {frame(wire.DescTransfer, ""), "close decode-error"},
		"second open":          {frame(wire.DescOpen, "", "c"), "close illegal-state"},
		"second begin":         {frame(wire.DescBegin, "", nil, 0, 1, 1), "close illegal-state"},
		"frame after end":      {frame(wire.DescEnd, "") + transfer(0, ""), "end []", "close illegal-state"},
		"handle in use":        {attachSender(0, "q"), "close handle-in-use"},
		"handle too large":     {attachSender(maxHandle+1, "q"), "close framing-error"},
		"unattached handle":    {frame(wire.DescTransfer, "", 9) + transfer(0, data("ignored")), "end unattached-handle"},
		"wrong direction":      {frame(wire.DescTransfer, "", 1, 0), "detach illegal-state"},
		"invalid message":      {transfer(0, "text") + transfer(1, data("ignored")), "detach decode-error"},
		"nested message":       {transfer(0, annotations("x-deep", deep)), "detach decode-error nested"},
		"invalid x-cc":         {transfer(0, annotations("x-cc", true), true), "detach invalid-field"},
		"declared too large":   {transfer(0, "\x00\x53\x75\xb0\x7f\x00\x00\x00", false, true), "detach message-size-exceeded"},
		"grown too large":      {strings.Repeat(transfer(0, data(strings.Repeat("x", 120000)), false, true), 9), "detach message-size-exceeded"},
		"metadata too large":   {transfer(0, long[:1000], false, true) + transfer(0, long[1000:]), "detach message-size-exceeded"},
		"interleaved delivery": {transfer(0, "", false, true) + transfer(1, ""), "detach invalid-field"},
		"coordinator":          {frame(wire.DescAttach, "", "t", 2, false, nil, nil, nil, wire.Composite(wire.DescCoordinator)), "attach", "detach not-implemented"},
		"transactional send":   {transfer(0, data("x"), false, false, nil, transaction), "detach not-implemented"},
		"transactional settle": {frame(wire.DescDisposition, "", true, 0, 0, true, transaction), "end not-implemented"},
		"resumed link":         {frame(wire.DescAttach, "", "r", 2, true, nil, nil, nil, nil, wire.Map{[]byte("t"), nil}), "attach", "detach not-implemented"},
		"resumed transfer":     {transfer(0, "", false, false, nil, nil, true), "detach not-implemented"},
		"unpaired request":     {attachSender(2, managementAddress) + request(2, "GET", "/queues/q", nil), "attach", "flow", "detach precondition-failed"},
		"unread responses":     {pair + strings.Repeat(request(2, "GET", "/queues/q", nil), maxResponses+1), "attach", "flow", "attach", "detach resource-limit-exceeded"},
	}
}

func TestViolations(t *testing.T) {
	for name, v := range violations() {
		t.Run(name, func(t *testing.T) { connect(t, broker.Options{}).expect(v[0], v[1:]...) })
	}
}

func TestAbortedTransfer(t *testing.T) {
	c, m := connect(t, broker.Options{}), data("complete")
	c.expect(flow(0, 100, 0, 10) + transfer(0, data("aborted"), false, true) + transfer(0, "", false, true, nil, nil, false, true))
	c.expect(transfer(1, m[:2], false, true)+frame(wire.DescTransfer, m[2:], 0), "transfer complete", "disposition [true,1,1,true")
}

func TestSessionWindow(t *testing.T) {
	c := connect(t, broker.Options{})
	c.expect(transfer(0, data(strings.Repeat("x", 1000)+"first"), true) + transfer(1, data("second"), true))
	c.expect(flow(0, 2, 0, 5, true), "transfer true]", "transfer true]")
	c.expect(frame(wire.DescFlow, "", 1, 2, 0, 0), "transfer false] first")
	c.expect(frame(wire.DescFlow, "", 3, 1, 0, 0), "transfer second", "flow ,1,5,0,0,true") // the drain follows the transfers

	// A closed window leaves the queue's backlog to other consumers, and a detach returns the rest.
	c.expect(strings.Repeat(transfer(2, data("x"), true), 1000) + flow(4, 0, 5, 1000))
	q, _ := c.b.Queue("/", "q")
	before := q.Counts().Ready
	if c.expect(frame(wire.DescDetach, "", 1, true), "detach [1,true]"); before < 800 || q.Counts().Ready != 1002 {
		t.Errorf("%d messages were ready, and %d are after the detach", before, q.Counts().Ready)
	}
	c.expect(frame(wire.DescDisposition, "", true, 0, math.MaxInt32, true, accepted) + frame(wire.DescFlow, "", 4, 100, 0, 0))
}

func TestCreditIsAbsolute(t *testing.T) {
	c, one := connect(t, broker.Options{}), transfer(0, data("x"), true)
	c.expect(flow(0, 100, 0, 10) + flow(0, 100, 0, 0) + one + one + one)
	c.expect(flow(0, 100, 0, 1)+flow(0, 100, 0, 1), "transfer") // the second flow has not seen the transfer
	c.expect(flow(1, 100, 1, 0, false, true), "flow ,1,1,0,2,false")
	c.expect(flow(1, 100, 1, -1, true), "transfer", "transfer", "flow ,1,0,0,0,true") // the delivery count wraps
}

func TestDeliveryIDsWrap(t *testing.T) {
	c := connect(t, broker.Options{})
	c.sessions[0].nextDelivery = math.MaxUint32
	c.expect(transfer(-1, data("a"))+transfer(0, data("b")), "disposition [true,4294967295,4294967295,", "disposition [true,0,0,")
	c.expect(flow(0, 100, 0, 10), "transfer [1,4294967295,", "transfer [1,0,")
	c.expect(frame(wire.DescDisposition, "", true, -1, 100, true, released), "transfer [1,1,", "transfer [1,2,")
}

func TestSenderSettlesFirst(t *testing.T) {
	c := connect(t, broker.Options{})
	c.expect(frame(wire.DescAttach, "", "s", 2, false, nil, uint8(wire.ReceiverSecond), nil, wire.Composite(wire.DescTarget, "q")), "attach", "flow")
	c.expect(frame(wire.DescTransfer, data("x"), 2, 0)+transfer(1, data("x")), "disposition [true,0,0,false", "disposition [true,1,1,true")
	c.expect(frame(wire.DescDisposition, "", false, 0, 0, true))
}

// Outcomes, drains and management responses wait for the journal.
func TestPromisesWaitForTheDisk(t *testing.T) {
	var disk sync.RWMutex
	fs := &vfs.Faults{FS: vfs.NewMem(), Check: func(vfs.Op) error {
		disk.RLock()
		defer disk.RUnlock()
		return nil
	}}
	c := connect(t, broker.Options{FS: fs, JournalDir: "journal"})
	stalled := func(input string) {
		disk.Lock()
		defer disk.Unlock()
		c.expect(input)
	}
	durable := string(wire.Append(nil, wire.Composite(wire.DescHeader, true))) + data("x")
	stalled(transfer(0, durable, true) + flow(0, 100, 0, 5, true))
	c.expect("", "transfer", "flow ,1,5,0,0,true")
	stalled(transfer(1, durable))
	c.expect("", "disposition [true,1,1,true")
	c.expect(attachSender(2, managementAddress)+attachReceiver(3, managementAddress)+frame(wire.DescFlow, "", 1, 100, 0, 0, 3, 0, 5), "attach", "flow", "attach")
	stalled(request(2, "PUT", "/queues/new", wire.Map{}) + request(2, "GET", "/queues/missing", nil))
	c.expect("", "transfer 201", "transfer 404")
}

// A modified outcome reads its paged messages in the background, and later frames wait for that.
func TestAnnotationsWaitForARead(t *testing.T) {
	var disk sync.RWMutex
	fs := &vfs.Faults{FS: vfs.NewMem(), Check: func(vfs.Op) error {
		disk.RLock()
		defer disk.RUnlock()
		return nil
	}}
	c := connect(t, broker.Options{FS: fs, JournalDir: "journal"})
	c.expect(transfer(0, data("first"), true) + transfer(1, data("second"), true))
	q, _ := c.b.Queue("/", "q")
	c.b.SetAlarm(true, false)
	must.Eventually(t, "paging", func() bool { return q.Counts().PagedOut == 2 })
	c.b.SetAlarm(false, false)
	c.expect(flow(0, 100, 0, 2), "transfer first", "transfer second")

	modified := wire.Composite(wire.DescModified, false, false, wire.Map{wire.Symbol("x-note"), "retry"})
	func() {
		disk.Lock()
		defer disk.Unlock()
		c.expect(frame(wire.DescDisposition, "", true, 0, 1, false, modified) + flow(2, 100, 2, 2))
	}()
	c.expect("", "disposition [false,0,1,true", "transfer retry first", "transfer retry second")
}

func TestUnsettledList(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		var list unsettledList
		var model []uint64
		next := uint64(1)
		for range 50 {
			for range rapid.IntRange(0, 100).Draw(t, "deliveries") {
				list.add(unsettled{id: next, tag: next})
				model, next = append(model, next), next+1
			}
			first := rapid.Uint64Range(0, next).Draw(t, "first")
			last := first + rapid.Uint64Range(0, 1000).Draw(t, "length")
			inRange := func(id uint64) bool { return id >= first && id <= last }
			var got, tags []uint64
			for from := first; from <= last; got = append(got, tags...) {
				tags, from = list.take(make([]uint64, 0, 8), from, last)
			}
			want := slices.DeleteFunc(slices.Clone(model), func(id uint64) bool { return !inRange(id) })
			if model = slices.DeleteFunc(model, inRange); !slices.Equal(got, want) || list.live != len(model) || list.len() > 2*len(model)+64 {
				t.Fatalf("took %v, want %v; %d of %d entries are live, want %d", got, want, list.live, list.len(), len(model))
			}
		}
	})
}

// validSteps are frames that are valid after the prelude in most orders.
func validSteps() []string {
	large := data(strings.Repeat("x", 900))
	modified := outcome(wire.DescModified, true, false, wire.Map{wire.Symbol("x-a"), "b"})
	return []string{
		transfer(0, data("x")), transfer(0, large, true), transfer(0, large, false, true), flow(0, 1, 0, 3), flow(0, 999, 0, 99), flow(0, 5, 0, 9, true),
		frame(wire.DescDisposition, "", true, 0, 3, true, accepted), frame(wire.DescDisposition, "", true, 1, 50, false, modified),
		frame(wire.DescDetach, "", 1, true) + attachReceiver(1, "q"), frame(wire.DescDetach, "", 1) + attachReceiver(1, "/topic/#"),
		frame(wire.DescDetach, "", 1) + frame(wire.DescAttach, "", "small", 1, true, uint8(1), nil, wire.Composite(wire.DescSource, "q"), nil, nil, nil, nil, 500),
		frame(wire.DescDetach, "", 0) + attachSender(0, "/topic/a"), frame(wire.DescDetach, "", 0) + attachSender(0, "q"),
		frame(wire.DescDetach, "", 0) + attachSender(0, nil), frame(wire.DescDetach, "", 3) + attachReceiver(3, managementAddress),
		frame(wire.DescFlow, "", 0, 9, 0, 0, 3, 0, 9), request(2, "DELETE", "/queues/q", nil), request(2, "PUT", "/queues/q", wire.Map{"arguments", wire.Map{"x-max-length", int64(1)}}),
		request(2, "POST", "/bindings", wire.Map{"source", "amq.topic", "destination_queue", "q", "binding_key", "a"}),
		request(2, "DELETE", "/bindings/src=amq.topic;dstq=q;key=a;args=", nil), request(2, "GET", "/bindings?src=amq.topic&dstq=q&key=a", nil),
	}
}

// FuzzConn sends a prefix of the prelude, valid steps in any order, and then any bytes. The harness
// checks the output and looks for leaks.
func FuzzConn(f *testing.F) {
	steps := validSteps()
	start := prelude + attachSender(2, managementAddress) + attachReceiver(3, managementAddress)
	f.Add(uint16(0), []byte{}, start)
	for _, v := range violations() {
		f.Add(uint16(len(prelude)), []byte{}, v[0][:min(len(v[0]), 1000)])
	}
	for i, step := range steps {
		f.Add(uint16(len(start)), rapid.SliceOfN(rapid.Byte(), 40, 40).Example(i), step)
	}
	f.Fuzz(func(t *testing.T, prefix uint16, order []byte, input string) {
		c := newClient(t, broker.Options{}, net.IPv6loopback)
		c.feed(start[:min(int(prefix), len(start))])
		for _, i := range order {
			c.feed(steps[int(i)%len(steps)])
		}
		c.feed(input[:len(input)/2])
		c.feed(input[len(input)/2:])
		c.output()
	})
}
