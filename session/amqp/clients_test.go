package amqp

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session/internal/sessiontest"
)

func TestDeleteOkPrecedesCancel(t *testing.T) {
	for _, flags := range []string{"", " durable"} {
		sessiontest.OnHeldDisk(t, openBroker, func(t *testing.T, b *broker.Broker, gate *vfs.Gate) {
			c := openChannel(t, b, Options{})
			c.send(`1 queue.declare queue="q"`+flags, `1 basic.consume queue="q" consumer-tag="c"`)
			c.out.Settle()
			c.got()
			gate.Shut()
			c.send(`1 queue.delete queue="q"`)
			gate.Open()
			c.out.Settle()
			c.expect("1 queue.delete-ok", `1 basic.cancel consumer-tag="c" no-wait`)
		})
	}
}

func TestAlarmAdmitsInFlightPublishesOnlyBriefly(t *testing.T) {
	for _, inFlight := range []int{0, 3} {
		synctest.Test(t, func(t *testing.T) {
			b := newBroker(t)
			c := openChannel(t, b, Options{})
			c.send(`1 queue.declare queue="q"`)
			b.SetAlarm(true, false)
			b.AllowLate(1<<30, 0, 0)
			for range inFlight {
				c.feed(emptyMessages(1, "", "q", 1))
				time.Sleep(10 * time.Second) // an active publisher's window may arrive slowly
			}
			time.Sleep(2 * time.Second)
			c.feed(emptyMessages(20, "", "q", 1))
			if got, n := list(c.got()), b.Totals().Ready; n != inFlight || !strings.Contains(got, "connection.blocked") {
				t.Fatalf("%d messages enqueued, want %d and connection.blocked in:\n%s", n, inFlight, got)
			}
			b.SetAlarm(false, false)
			c.out.Settle()
			if n := b.Totals().Ready; n != inFlight+20 {
				t.Fatalf("%d messages after the alarm", n)
			}
		})
	}
}

// The server's tick adds up to 500 ms, and the socket must close within three seconds.
func TestShortHeartbeatTimesOutOnTime(t *testing.T) {
	c := newClient(t, newBroker(t), Options{})
	c.send(login[0], login[1], strings.Replace(login[2], "=60", "=1", 1), login[3])
	if c.s.OnTick(c.out.Now + 2e9); c.out.Closed {
		t.Fatal("closed before two intervals had passed")
	}
	if c.s.OnTick(c.out.Now + 2.3e9); !c.out.Closed {
		t.Fatal("still open after 2.3 s of silence")
	}
}

func TestStartHasTheClusterName(t *testing.T) {
	b := openBroker(t, broker.Options{Node: "firemq@host"})
	for _, want := range []string{"firemq@host", "prod"} {
		c := newClient(t, b, Options{})
		c.send(hello)
		if got := list(c.got()); !strings.Contains(got, `cluster_name=S"`+want+`"`) {
			t.Errorf("want cluster %s in %s", want, got)
		}
		b.SetGlobal("cluster_name", []byte(`"prod"`))
	}
}

func TestAnonymousLogin(t *testing.T) {
	for name, test := range map[string]struct {
		ip, password string // of guest; empty: the user does not exist
		allowed      bool
	}{
		"default":          {"127.0.0.1", "guest", true},
		"remote":           {"192.0.2.1", "guest", false},
		"changed password": {"127.0.0.1", "secret", false},
		"deleted":          {"127.0.0.1", "", false},
	} {
		b := newBroker(t)
		b.Users().SetLoopbackUsers()
		b.DeleteUser("guest")
		if test.password != "" {
			if err := b.AddFirstUser("guest", test.password); err != nil {
				t.Fatal(err)
			}
		}
		c := newClient(t, b, Options{})
		c.s.peer.Info.Remote = &net.TCPAddr{IP: net.ParseIP(test.ip)}
		c.send(hello)
		offered := strings.Contains(list(c.got()), "ANONYMOUS")
		c.send(`0 connection.start-ok mechanism="ANONYMOUS" locale="en_US"`, login[2], login[3])
		opened := strings.Contains(list(c.got()), "connection.open-ok")
		if offered != test.allowed || opened != test.allowed {
			t.Errorf("%s: offered %t, opened %t", name, offered, opened)
		}
	}
}
