package quota

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/tier"
)

// connectMQTT does not wait for the response.
func (r rig) connectMQTT(id string) net.Conn { return r.connectMQTTWith(id, 120) }

func (r rig) connectMQTTWith(id string, keepAlive byte) net.Conn {
	socket := r.socket("mqtt")
	body := fmt.Appendf(nil, "\x00\x04MQTT\x04\x02\x00%c\x00%c%s", keepAlive, len(id), id)
	r.write(socket, wire.Packet(wire.V311, wire.TypeConnect, body, nil, nil))
	return socket
}

// lastPackets returns numbered messages for the topic q, and a DISCONNECT.
func lastPackets(first, count, size int) (b []byte) {
	for i := range count {
		b = append(b, wire.Packet(wire.V311, wire.TypePublish, fmt.Appendf(nil, "\x00\x01q%-*d", size, first+i), nil, nil)...)
	}
	return append(b, wire.TypeDisconnect, 0)
}

// publishAndHalfClose cannot cause a reset, so the broker receives all messages.
func (r rig) publishAndHalfClose(socket net.Conn, first, count, size int) {
	r.write(socket, lastPackets(first, count, size))
	must.Succeed(r.t, socket.(*net.TCPConn).CloseWrite())
}

func (r rig) awaitConnections(n int) {
	r.t.Helper()
	must.Eventually(r.t, fmt.Sprint(n, " connections"), func() bool { return int(r.usage().Connections) == n })
}

func TestWaitingTakeoversKeepTheirMessagesInOrder(t *testing.T) {
	const runs, each = 6, 100
	r := start(t, 1)
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 1)
	for run := range runs {
		socket := r.connectMQTT("sensor")
		r.awaitConnections(run + 1)
		r.publishAndHalfClose(socket, run*each, each, 1)
		must.Eventually(t, "the first message", func() bool { return r.length("q") > 0 })
	}
	r.setLimit(quota.MaxRate, 1000)
	r.awaitDrained()
	r.expectLength("q", runs*each)
	if t.Failed() {
		return
	}
	_, ch := r.dial("")
	deliveries := must.Get(ch.Consume("q", "", true, false, false, false, nil))(t)
	for i := range runs * each {
		if got := strings.TrimSpace(string(must.Receive(t, deliveries).Body)); got != fmt.Sprint(i) {
			t.Fatalf("message %s is at position %d", got, i)
		}
	}
}

func TestClosedConnectionsLeaveTheirSlots(t *testing.T) {
	const slots = 3
	for _, limit := range []string{"vhost-limits/%2F/max-connections", "user-limits/guest/max-connections", "user-limits/guest/max-channels"} {
		t.Run(limit, func(t *testing.T) {
			r := start(t, 1)
			r.declare("q", nil)
			r.setLimit(quota.MaxRate, 1)
			r.API.Call(t, "PUT", "/api/"+limit, fmt.Sprintf(`{"value":%d}`, slots))
			for i := range slots {
				r.publishAndHalfClose(r.connectMQTT(fmt.Sprint(i)), 0, 200, 1)
			}
			r.awaitConnections(slots)
			logIn := func() bool {
				conn, err := amqp.Dial(r.AMQPURL)
				if err != nil {
					return false
				}
				t.Cleanup(func() { conn.Close() })
				if _, err = conn.Channel(); err != nil {
					conn.Close()
				}
				return err == nil
			}
			for range slots {
				must.Eventually(t, "a free slot", logIn)
			}
			if logIn() {
				t.Error("the limit does not apply while connections drain")
			}
			r.setLimit(quota.MaxRate, -1)
			r.awaitConnections(slots)
			if logIn() {
				t.Error("the limit does not apply after connections have drained")
			}
		})
	}
}

// closeMany leaves more draining connections than stop all logins under a rate.
func (r rig) closeMany(each int) (connections int) {
	sockets := make([]net.Conn, 80)
	for i := range sockets {
		sockets[i] = r.connectMQTT(fmt.Sprint(i))
		must.Get(io.ReadFull(sockets[i], make([]byte, 4)))(r.t)
	}
	for _, socket := range sockets {
		r.publishAndHalfClose(socket, 0, each, 1)
	}
	return len(sockets)
}

// A login that waited for the draining connections would succeed only after their input was dropped.
func TestFullSpaceDelaysNoLogin(t *testing.T) {
	for _, limit := range []string{quota.MaxBytes, quota.PrefixBytes + "q"} {
		t.Run(limit, func(t *testing.T) {
			r := start(t, 1)
			r.declare("q", nil)
			r.API.Call(t, "PUT", "/api/user-limits/guest/"+quota.MaxRate, `{"value":1000000}`)
			r.setLimit(limit, 0)
			r.setLimit(quota.MaxConnections, 80)
			sent := 3 * r.closeMany(3)
			for range 20 {
				for _, vhost := range []string{"", "payments"} {
					must.Eventually(t, "a login", func() bool {
						conn, err := amqp.DialConfig(r.AMQPURL, amqp.Config{Vhost: vhost})
						return err == nil && conn.Close() == nil
					})
				}
			}
			r.setLimit(limit, -1)
			r.awaitDrained()
			r.expectLength("q", sent)
		})
	}
}

func TestVHostRateDelaysNoLoginToAnotherVHost(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.API.Call(t, "PUT", "/api/user-limits/guest/"+quota.MaxRate, `{"value":1000000}`)
	r.setLimit(quota.MaxRate, 1)
	r.closeMany(200)
	must.Eventually(t, "a second of draining", func() bool { return r.usage().Messages > 2 })
	r.dial("payments")
}

func TestSlowedLoginsAreExplained(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 1)
	closed := r.closeMany(200)
	r.expectDiagnosis(fmt.Sprintf("Logins are slowed, because %d closed connections are still draining.", closed))
	for i := range 3 {
		r.connectMQTT(fmt.Sprint("late", i))
	}
	r.awaitConnections(closed + 3)
	r.Stop(t)
	warning := regexp.MustCompile(`WARN.*logins are slowed.*raise the limit.* vhost=/ draining_connections=80 `)
	if n := len(warning.FindAllString(r.Output(), -1)); n != 1 {
		t.Errorf("the log has %d warnings:\n%s", n, r.Output())
	}
}

// closeWithoutReadAhead closes a client after send, while other clients have used up the memory for
// reading ahead. It returns the number of their messages, when the broker has ended all connections.
func (r rig) closeWithoutReadAhead(keepAlive byte, send func(net.Conn)) (others int) {
	const floods = 6 // each takes half of the memory that remains
	const messages, size, perSecond = 1000, 10_000, 10
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, perSecond)
	awaitSeconds := func(n int64) {
		goal := r.usage().Messages + n*perSecond
		must.Eventually(r.t, "more messages", func() bool { return r.usage().Messages > goal })
	}
	for i := range floods {
		open := r.connectMQTTWith(fmt.Sprint("open", i), 1)
		go io.Copy(io.Discard, open)
		go open.Write(lastPackets(0, messages, size))
	}
	awaitSeconds(2)
	closed := r.connectMQTTWith("closed", keepAlive)
	must.Get(io.ReadFull(closed, make([]byte, 4)))(r.t)
	send(closed)
	closed.Close()
	awaitSeconds(4)
	r.setLimit(quota.MaxRate, -1)
	r.awaitDrained()
	return floods * messages
}

func TestHeartbeatIsPostponedAfterAnIncompleteReadAhead(t *testing.T) {
	r := start(t, 1, "--memory-limit", "128MiB")
	const messages = 100
	others := r.closeWithoutReadAhead(120, func(c net.Conn) { r.write(c, lastPackets(0, messages, 10_000)) })
	r.expectLength("q", others+messages)
}

// After an orderly close, the broker's heartbeat usually causes the reset. But the kernel can enlarge the
// broker's socket buffer first, and nothing is then lost. Only an abortive close always resets.
func TestResetDuringAWaitIsLogged(t *testing.T) {
	const size = 10_000
	packets := lastPackets(0, 6000, size)
	packetBytes := len(lastPackets(0, 1, size)) - len(lastPackets(0, 0, size))
	report := regexp.MustCompile(`WARN.*its last messages are probably lost.*connection_name=closed .* vhost=/ `)
	for name, abortive := range map[string]bool{"orderly close": false, "abortive close": true} {
		t.Run(name, func(t *testing.T) {
			r := start(t, 1, "--memory-limit", "128MiB")
			sent := 0
			others := r.closeWithoutReadAhead(1, func(c net.Conn) {
				must.Succeed(t, c.SetWriteDeadline(time.Now().Add(time.Second/2)))
				n, err := c.Write(packets)
				if !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("the write ended with %v", err)
				}
				sent = n / packetBytes
				if abortive {
					must.Succeed(t, c.(*net.TCPConn).SetLinger(0))
				}
			})
			stored := int(r.usage().Messages) - others
			r.Stop(t)
			if log := r.Output(); (abortive || stored != sent) && !report.MatchString(log) {
				t.Errorf("%d of %d messages are stored, but the log reports no loss:\n%s", stored, sent, log)
			}
		})
	}
}

func TestBurstOfClosingClientsRaisesNoAlarm(t *testing.T) {
	tier.Load(t)
	r := start(t, 1, "--memory-limit", "128MiB")
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 2)
	sockets := make([]net.Conn, 1000)
	for i := range sockets {
		sockets[i] = r.connectMQTTWith(fmt.Sprint(i), 4)
		must.Get(io.ReadFull(sockets[i], make([]byte, 4)))(t)
	}
	packets := lastPackets(0, 2, 120_000)
	for _, socket := range sockets {
		go func() {
			socket.Write(packets) // the broker may drop the connection
			socket.Close()
		}()
	}
	// A heartbeat resets each client. The input of about 140 fits the bound on closed connections.
	must.Eventually(t, "the resets", func() bool {
		u := r.usage()
		if u.Messages > int64(len(sockets))/2 {
			t.Fatalf("the rate has admitted %d messages at once", u.Messages)
		}
		return u.Connections <= 200
	})
	r.Stop(t)
	if alarm := regexp.MustCompile(`.*memory alarm.*`).FindString(r.Output()); alarm != "" {
		t.Error(alarm)
	}
}
