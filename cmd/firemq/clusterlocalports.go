package main

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/firemq/firemq/internal/listeners"
)

const (
	localNodes    = "abc"
	localPortStep = 10
	peerFlag      = "cluster-listen"
)

var localListeners = append(listeners.Flags(func(listeners.Listener) bool { return true }), peerFlag)

// advertisedBy names the flags that can repeat a listener's port.
var advertisedBy = map[string]string{
	"kafka": "kafka-advertised", "kafka-tls": "kafka-tls-advertised", "stream": "stream-port", "stream-tls": "stream-tls-port",
}

// assignPorts creates the nodes, each with its own address for every listener that args turn on.
// claim checks that a port is free, and chooses one for 0.
func (l *localCluster) assignPorts(args []string, claim func(host string, port int) (int, error)) error {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	addSettings(flags)
	err := flags.Parse(args)
	if err != nil {
		return usagef("after --: %s", err)
	}
	if l.firstAddress(flags, "http") == "off" {
		return usagef("--http cannot be off, because it tells when the nodes are ready")
	}
	owners := map[string]string{}
	for i, name := range localNodes {
		n := &localNode{name: string(name), addresses: map[string]string{}}
		l.nodes = append(l.nodes, n)
		for _, flag := range localListeners {
			host, first, ok := splitPort(l.firstAddress(flags, flag))
			if !ok { // the listener is off, or the node will report the invalid value
				continue
			}
			host = cmp.Or(host, "127.0.0.1")
			port := first
			if first != 0 {
				port += i * localPortStep
			}
			port, err = claim(host, port)
			if err != nil {
				return fmt.Errorf("--%s of node %s: %w", flag, n.name, err)
			}
			address := net.JoinHostPort(host, strconv.Itoa(port))
			if owners[address] != "" {
				return usagef("--%s and --%s both need port %d: change one of them", owners[address], flag, port)
			}
			owners[address], n.addresses[flag] = flag, address
			n.advertise(flags.Lookup(advertisedBy[flag]), first, port)
		}
	}
	return nil
}

// firstAddress returns the value of a listener's flag for the first node.
func (l *localCluster) firstAddress(flags *pflag.FlagSet, flag string) string {
	value := flags.Lookup(flag).Value.String()
	switch {
	case value == "auto" && flags.Changed("tls-cert"):
		value = listeners.Named(flag).Port
	case flag == peerFlag && !flags.Changed(flag):
		value = "25672"
	case flags.Changed(flag) || value == "auto" || value == "off":
		return value
	}
	if l.randomPorts {
		return "0"
	}
	return value
}

// advertise lets an advertised port follow its listener. Any other port can be a load balancer's.
func (n *localNode) advertise(f *pflag.Flag, first, own int) {
	if f == nil || !f.Changed {
		return
	}
	host, port, ok := splitPort(f.Value.String())
	switch {
	case !ok || port != first:
	case host == "":
		n.addresses[f.Name] = strconv.Itoa(own)
	default:
		n.addresses[f.Name] = net.JoinHostPort(host, strconv.Itoa(own))
	}
}

// splitPort reads a port with an optional host.
func splitPort(value string) (host string, port int, ok bool) {
	host, text, err := net.SplitHostPort(value)
	if err != nil {
		text = value
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, int(n), err == nil
}
