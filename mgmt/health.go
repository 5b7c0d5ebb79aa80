package mgmt

import (
	"cmp"
	"crypto/x509"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// machine reads it now.
func (s *Server) machine() stats.Machine {
	m := stats.ReadMachine(s.opt.Data)
	if s.opt.Resources != nil {
		r := s.opt.Resources()
		m.MemoryLimit, m.DiskLimit = uint64(r.MemoryLimit), uint64(r.DiskFreeLimit)
		m.MemoryAlarm, m.DiskAlarm = r.MemoryAlarm, r.DiskAlarm
		m.InodeAlarm, m.InodesFree = r.InodeAlarm, r.InodesFree
		m.Sockets, m.SocketsMax = r.sockets(), r.MaxSockets
		m.AlarmMemory, m.DiskReserved = uint64(r.MemoryUsed), uint64(r.DiskReserved)
	}
	return m
}

// health answers a check: 200, or 503 with the reason.
func (r *request) health(reason string, extras map[string]any) error {
	status := 200
	m := map[string]any{"status": "ok"}
	if reason != "" {
		status = 503
		r.Response.Header.Set(ops.ErrorHeader, string(ops.CheckFailed))
		m["status"], m["reason"] = "failed", reason
	}
	for k, v := range extras {
		m[k] = v
	}
	return r.answer(status, m)
}

// healthy checks what a serving leader implies: all vhosts run, and every queue has a leader.
func healthy(r *request) error {
	if r.s.leaderless() {
		return r.health(noLeader, nil)
	}
	if err := r.known(); err != nil {
		return err
	}
	return r.health("", nil)
}

func singleNode(r *request) error {
	return r.health("", map[string]any{"reason": "single node cluster"})
}

func checkAlarms(where string, peers bool) handler {
	return func(r *request) error {
		var alarms []map[string]string
		add := func(node string, memory, disk bool) {
			if memory {
				alarms = append(alarms, map[string]string{"node": node, "resource": "memory"})
			}
			if disk {
				alarms = append(alarms, map[string]string{"node": node, "resource": "disk space"})
			}
		}
		m := r.s.machine()
		add(r.node(), m.MemoryAlarm, m.DiskAlarm)
		for _, n := range r.s.peers() {
			if peers && n.Reachable {
				add(n.FullName(), n.MemoryAlarm, n.DiskAlarm)
			}
		}
		if alarms == nil {
			return r.health("", nil)
		}
		return r.health("There are alarms in effect "+where, map[string]any{"alarms": alarms})
	}
}

func checkPort(r *request) error {
	port, err := strconv.Atoi(r.vars["port"])
	if err != nil {
		return badRequest("Invalid port")
	}
	ports := []int{}
	for _, l := range r.s.listeners() {
		if l.Port == port {
			return r.health("", map[string]any{"port": port})
		}
		if !slices.Contains(ports, l.Port) {
			ports = append(ports, l.Port)
		}
	}
	return r.health("No active listener", map[string]any{"missing": port, "ports": ports})
}

// checkProtocol wants listeners of each protocol of a list with commas.
func checkProtocol(r *request) error {
	active := []string{}
	for _, l := range r.s.listeners() {
		if !slices.Contains(active, l.Protocol) {
			active = append(active, l.Protocol)
		}
	}
	asked := r.vars["protocol"]
	var missing []string
	for name := range strings.SplitSeq(asked, ",") {
		name = strings.ToLower(name)
		name = cmp.Or(listeners.Named(name).Protocol, name)
		if !slices.Contains(active, name) && !slices.Contains(missing, name) {
			missing = append(missing, name)
		}
	}
	if missing == nil {
		// RabbitMQ has the second one since 4.1, and the first one before.
		return r.health("", map[string]any{"protocol": asked, "protocols": active})
	}
	return r.health("No active listener", map[string]any{"missing": missing, "protocols": active})
}

func (s *Server) suspended() bool { return s.opt.Control != nil && s.opt.Control.Suspended() }

// connectionsFull says whether one more client would be refused, and how many there are.
func (s *Server) connectionsFull() (full bool, open int) {
	if s.opt.Resources == nil {
		return false, 0
	}
	r := s.opt.Resources()
	return r.MaxConnections > 0 && r.Connections >= r.MaxConnections, r.Connections
}

const connectionsFullReason = "node connection limit is reached"

func checkInService(r *request) error {
	if r.s.suspended() {
		return r.health("this rabbit node is not currently available to serve", nil)
	}
	return r.health("", nil)
}

func checkConnectionLimit(r *request) error {
	if full, _ := r.s.connectionsFull(); full {
		return r.health(connectionsFullReason, nil)
	}
	return r.health("", nil)
}

func checkServing(r *request) error {
	if r.s.leaderless() {
		return r.health(noLeader, nil)
	}
	if r.s.forwardingFails() {
		return r.health(notForwarding, nil)
	}
	if r.s.suspended() {
		return r.health("the rabbit node is not currently available to serve", nil)
	}
	// RabbitMQ requires an AMQP listener. Any messaging listener counts here, because await_startup
	// and check_running use this check, and must pass on a broker for MQTT or Kafka alone.
	if !slices.ContainsFunc(r.s.listeners(), isMessaging) {
		return r.health("no active listeners for AMQP/AMQPS", nil)
	}
	if full, open := r.s.connectionsFull(); full {
		return r.health(connectionsFullReason, map[string]any{"connections": open})
	}
	return r.health("", nil)
}

func isMessaging(l api.Listener) bool {
	return slices.ContainsFunc(listeners.Clients, func(c listeners.Listener) bool { return c.Protocol == l.Protocol })
}

func checkCertificates(r *request) error {
	within, err := strconv.Atoi(r.vars["within"])
	if err != nil {
		return badRequest("Invalid expiration value.")
	}
	until := time.Now()
	switch r.vars["unit"] {
	case "days":
		until = until.AddDate(0, 0, within)
	case "weeks":
		until = until.AddDate(0, 0, 7*within)
	case "months":
		until = until.AddDate(0, within, 0)
	case "years":
		until = until.AddDate(within, 0, 0)
	default:
		return badRequest("Time unit not recognised. Supported units: days, weeks, months, years.")
	}
	var expired []ops.ExpiringListener
	if r.s.opt.Listeners != nil {
		for _, l := range r.s.opt.Listeners() {
			if l.Certificate == nil {
				continue
			}
			if c := l.Certificate(); c != nil && c.NotAfter.Before(until) {
				expired = append(expired, r.s.expiring(&l, c))
			}
		}
	}
	// The metrics listener is not among Listeners, which serve clients.
	if r.s.opt.MetricsTLS != nil && r.s.opt.Certificates != nil {
		for _, c := range r.s.opt.Certificates() {
			if c.Use == UseListener && c.Name == "metrics-tls" && c.NotAfter.Before(until) {
				l := Listener{Protocol: "https/prometheus", Addr: r.s.opt.MetricsTLS.Addr()}
				expired = append(expired, r.s.expiring(&l, c.Certificate))
			}
		}
	}
	if expired == nil {
		return r.health("", nil)
	}
	return r.health("Certificates expiring", map[string]any{"expired": expired})
}

func (s *Server) expiring(l *Listener, c *x509.Certificate) ops.ExpiringListener {
	host, port, _ := net.SplitHostPort(l.Addr.String())
	n, _ := strconv.Atoi(port)
	return ops.ExpiringListener{
		Node: s.node(), Protocol: l.Protocol, Interface: host, Port: n,
		Expires: []string{c.NotAfter.UTC().Format(time.RFC3339)}, CAExpires: []string{},
	}
}

func checkNode(r *request) error {
	if _, named := r.vars["node"]; named {
		if err := r.thisNode(); err != nil {
			return err
		}
	}
	m := r.s.machine()
	var alarms []string
	if m.MemoryAlarm {
		alarms = append(alarms, "memory")
	}
	if m.DiskAlarm {
		alarms = append(alarms, "disk")
	}
	if alarms != nil {
		return r.health("resource alarm(s) in effect:["+strings.Join(alarms, ",")+"]", nil)
	}
	return r.health("", nil)
}

// aliveQueue is what the aliveness test declares in a vhost; it stays.
const aliveQueue = "aliveness-test"

// aliveness declares a queue, publishes a message to it and gets it again.
func aliveness(r *request) error {
	out := &outcome{settled: make(chan *broker.Error, 1)}
	return r.act(func(c *broker.Conn) error {
		if _, e := c.DeclareQueue(&broker.QueueDeclare{Name: aliveQueue}); e != nil {
			return refusal(e)
		}
		ch, e := c.Open(1, out)
		if e != nil {
			return refusal(e)
		}
		defer ch.Close()
		if e := ch.Publish(r.s.opt.Broker.NewPublish(new(table.Properties), "", aliveQueue, []byte("test_message"))); e != nil {
			return refusal(e)
		}
		ok, e := ch.Get(aliveQueue, true, func(*broker.Delivery, int) {})
		if e != nil {
			return refusal(e)
		}
		if !ok {
			return r.health("the test message was not received", nil)
		}
		return healthy(r)
	})
}

func (s *Server) memory() stats.Memory { return stats.ReadMemory(s.opt.Broker.Memory(), s.machine()) }
