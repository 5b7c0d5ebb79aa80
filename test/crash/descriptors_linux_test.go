package crash

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// coldBacklog leaves messages on disk. After a start, delivering them has to open their segment.
func coldBacklog(t *testing.T) (data string, bodies []string) {
	s := newSession(t)
	s.declare("orders", nil)
	for i := range 300 {
		bodies = append(bodies, fmt.Sprintf("%-4096d", i))
	}
	s.publish("orders", bodies...)
	s.Stop(t)
	return s.data, bodies
}

func TestConnectionsCannotTakeStorageDescriptors(t *testing.T) {
	const limit = 128
	data, bodies := coldBacklog(t)
	t.Setenv("GOMAXPROCS", "2") // each event loop has descriptors
	s := &session{t: t, data: data, Broker: brokertest.Start(t, brokertest.Options{
		Data: data, OpenFiles: limit, Flags: []string{"--fsync=false"},
	})}
	s.use("")
	flood := func(url, greeting string) (conns []net.Conn) {
		for range limit {
			c, err := net.Dial("tcp", brokertest.Address(t, url))
			must.Succeed(t, err)
			t.Cleanup(func() { c.Close() })
			c.Write([]byte(greeting))
			conns = append(conns, c)
		}
		return conns
	}
	clients := flood(s.AMQPURL, "AMQP\x00\x00\x09\x01")
	s.AwaitLog(t, "cannot accept connection")
	mentions(t, s.health(), "open-files-at-limit")
	others := flood(s.HTTPURL, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
	others = append(others, flood(s.FireURL, "")...)

	s.expect("orders", bodies...)
	s.roll()
	if strings.Contains(s.Output(), "too many open files") {
		t.Errorf("the broker ran out of descriptors:\n%.2000s", s.Output())
	}
	for _, c := range others {
		c.Close()
	}
	for i, c := range clients { // each is greeted once an earlier one has left
		c.SetDeadline(time.Now().Add(time.Minute))
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatalf("client %d did not wait for its turn: %v", i, err)
		}
		c.Close()
	}
}

func TestBacklogSurvivesDescriptorExhaustion(t *testing.T) {
	data, bodies := coldBacklog(t)
	s := openSession(t, data)
	was := limitFiles(t, s.Pid(), 0)
	deliveries, err := s.ch.Consume("orders", "", true, false, false, false, nil)
	must.Succeed(t, err)
	s.AwaitLog(t, "too many open files")
	limitFiles(t, s.Pid(), was)
	for i, want := range bodies {
		select {
		case d := <-deliveries:
			if string(d.Body) != want {
				t.Fatalf("message %d is %.10q", i, d.Body)
			}
		case <-time.After(must.Timeout):
			t.Fatalf("message %d did not arrive", i)
		}
	}
}
