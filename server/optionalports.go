package server

import (
	"fmt"
	"net"
	"slices"
	"strings"
)

// findOptionalListeners notes the listeners that rabbitmq-server opens although no configuration asks
// for them. RabbitMQ would start without their ports, so they must not prevent the start.
func (c *Config) findOptionalListeners() {
	if !c.Options.asRabbitMQServer {
		return
	}
	// RabbitMQ's keys give the FireMQ protocol only its host.
	unasked := map[string]source{"fire": byRabbitMQ, "fires": byRabbitMQ, "http": byDefault}
	var required []string
	var optional []int
	for i := range table {
		limit, found := unasked[table[i].Flag]
		switch {
		case table[i].kind != listener:
		case found && c.values[i].source <= limit:
			optional = append(optional, i)
		default:
			required = append(required, c.listener(i))
		}
	}
	for _, item := range c.Options.MoreListeners {
		_, value, _ := strings.Cut(item, "=")
		required = append(required, value)
	}
	for _, i := range optional {
		s, value := &table[i], c.listener(i)
		c.Options.optionalListeners = append(c.Options.optionalListeners, "--"+s.Flag)
		if slices.ContainsFunc(required, func(other string) bool { return overlap(value, other) }) {
			c.Warnings = append(c.Warnings, fmt.Sprintf("another listener uses %s, so %s is off unless it is set", value, s.Name()))
			c.values[i].text = "off"
			s.apply(c, "off") // every listener accepts this value
		}
	}
}

// overlap reports whether two listeners cannot both be bound.
func overlap(a, b string) bool {
	split := func(value string) (host, port string) {
		addr, _ := address(value)
		host, port, _ = net.SplitHostPort(addr)
		if net.ParseIP(host).IsUnspecified() {
			host = ""
		}
		return host, port
	}
	hostA, portA := split(a)
	hostB, portB := split(b)
	return portA != "" && portA == portB && (hostA == hostB || hostA == "" || hostB == "")
}

// leavesOff reports whether the start continues after a listener could not be bound.
func (s *Server) leavesOff(flag string, err error) bool {
	if !slices.Contains(s.opt.optionalListeners, flag) {
		return false
	}
	s.log.Warn("optional listener is off because its port is not available", "listener", strings.TrimPrefix(flag, "--"), "error", err)
	return true
}

// amqpPorts returns mgmt.Options.AMQPPorts. Only rabbitmq-server shares a host without telling its
// tools the management port.
func (s *Server) amqpPorts() []int {
	if !s.opt.asRabbitMQServer {
		return nil
	}
	ports := []int{}
	for _, l := range s.listeners {
		if tcp, ok := l.bound.(*net.TCPAddr); ok && l.flag == "--amqp" {
			ports = append(ports, tcp.Port)
		}
	}
	return ports
}
