//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/frames/amqp"
)

const (
	growthUser = "crowd"
	// heartbeatTimeout is the broker's offer, which most clients accept. Each side then sends one
	// heartbeat per heartbeatPeriod.
	heartbeatTimeout = time.Minute
	heartbeatPeriod  = heartbeatTimeout / 2
	dialers          = 16
)

// openConnections logs in the trial's connections with one channel each, unless they are open.
func openConnections(t *trial) error {
	if t.connections != nil {
		return nil
	}
	if err := t.api(http.MethodPut, "/api/users/"+growthUser, `{"password": "`+password+`", "tags": ""}`); err != nil {
		return err
	}
	if err := t.permit(growthUser, "%2F"); err != nil {
		return err
	}
	connections := make([]*amqpConn, t.size)
	errs := make([]error, dialers)
	var wg sync.WaitGroup
	for d := range dialers {
		wg.Go(func() {
			for i := d; i < t.size && errs[d] == nil; i += dialers {
				var socket net.Conn
				if socket, errs[d] = t.dial(spreadDialer(d), amqpPort); errs[d] == nil {
					connections[i], errs[d] = loginAMQP(socket, growthUser, "/", heartbeatTimeout)
				}
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("open %d connections, which needs as many open files and 1,200 more: %w", t.size, err)
	}
	t.connections = connections
	t.tasks.Go(func() { t.sendHeartbeats(connections) })
	return nil
}

// spreadDialer has its own loopback address. The kernel's search for a free port becomes slow once
// one address has used half of them.
func spreadDialer(i int) net.Dialer {
	return net.Dialer{
		LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+i))},
		Control: func(_, _ string, socket syscall.RawConn) error {
			return socket.Control(func(fd uintptr) {
				unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1)
			})
		},
	}
}

// sendHeartbeats spreads the heartbeats evenly over their period, as independent clients do. It
// ends when a connection is closed.
func (t *trial) sendHeartbeats(connections []*amqpConn) {
	heartbeat := amqp.AppendHeartbeat(nil)
	due := time.Now()
	for i := 0; ; i++ {
		due = due.Add(heartbeatPeriod / time.Duration(len(connections)))
		if sleep(t.ctx, time.Until(due)) != nil {
			return
		}
		c := connections[i%len(connections)]
		c.SetWriteDeadline(time.Time{})
		if _, err := c.Write(heartbeat); err != nil {
			return
		}
	}
}

// deleteUser responds to the broker's close on each connection, as a client library does.
func deleteUser(t *trial) error {
	connections := t.connections
	t.connections = nil
	deleted := make(chan error, 1)
	go func() { deleted <- t.api(http.MethodDelete, "/api/users/"+growthUser, "") }()
	closeOk := (&amqp.ConnectionCloseOk{}).AppendFrame(nil, 0)
	errs := make([]error, len(connections))
	var wg sync.WaitGroup
	for i, c := range connections {
		wg.Go(func() {
			errs[i] = c.await(amqp.IDConnectionClose)
			c.Write(closeOk)
			c.Close()
		})
	}
	wg.Wait()
	return errors.Join(<-deleted, cmp.Or(errs...))
}

func connectionsAre(multiple int) step { return listed("/api/connections?", multiple) }

// listConnections tolerates the connection of the probe.
func listConnections(t *trial) error {
	p, err := t.page("/api/connections?", pageSize)
	if err == nil && (p.Count < t.size || len(p.Items) != min(pageSize, p.Count)) {
		err = fmt.Errorf("the page has %d of %d connections, want at least %d in total", len(p.Items), p.Count, t.size)
	}
	return err
}

func scrapeConnections(t *trial) error { return t.scrapeGauge("rabbitmq_connections") }
