package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/status"
)

// DefaultElectionTimeout is the shortest silence of the leader after which a follower campaigns.
const DefaultElectionTimeout = 500 * time.Millisecond

// Config configures a Node. ElectionTimeout, MemoryLimit and the fields from AllowLag to Further are optional.
type Config struct {
	Name            string
	Dir             string            // the data directory, which the caller has locked
	Listen          string            // host:port for peers
	Peers           map[string]string // addresses by node name, including this node
	SecretFile      string
	Secret          string // used if SecretFile is empty
	ElectionTimeout time.Duration
	MemoryLimit     int64 // a sixteenth of it, up to 64 MiB, holds log entries
	Log             *slog.Logger
	// AllowLag lets a slow node fall behind. Otherwise the leader throttles writes until it catches up.
	AllowLag bool
	// PreferredLeader names the node that should lead while it is healthy, or is empty.
	PreferredLeader string
	// AutoJoin makes an empty node ask an existing cluster to add it.
	AutoJoin bool
	// Further has nodes beyond Peers that may exist. An empty node asks them before it founds a cluster.
	Further map[string]string
	// Format is the data format that this node's settings need, or 0.
	Format int

	// Lead runs a broker until the term is lost or retired. If it returns earlier, the node hands
	// leadership to another one. Calls do not overlap.
	Lead func(*Term) error
	// Resources reports this node's current state. It must not block.
	Resources func() status.Resources
	// Clients, if not nil, returns the number of connections that this node serves or forwards.
	Clients func() int
	// ClientTime, if not nil, returns the time that event loops have spent on clients. It must not block.
	ClientTime func() time.Duration
	// FreeSpace returns the bytes available on the file system of Dir.
	FreeSpace func() int64
	// FindIntact knows the records of the replicated files.
	FindIntact replica.FindIntact
	// OnFatal reports that the node has stopped participating. It must not block.
	OnFatal func(error)
}

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CheckName validates a node name.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("invalid node name %q: use up to 63 letters, digits, dots, hyphens and underscores", name)
	}
	return nil
}

func checkPeer(name, address string) error {
	host, port, _ := net.SplitHostPort(address)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" || strings.ContainsAny(host, " \t\r\n,=") {
		return fmt.Errorf("invalid address %q of node %q: use HOST:PORT", address, name)
	}
	return CheckName(name)
}

// ParsePeers parses NAME=HOST:PORT items.
func ParsePeers(items []string) (map[string]string, error) {
	peers, addresses := map[string]string{}, map[string]bool{}
	for _, item := range items {
		name, address, ok := strings.Cut(item, "=")
		if !ok {
			return nil, errors.New("specify each node as NAME=HOST:PORT, separated by commas")
		}
		name, address = strings.TrimSpace(name), strings.TrimSpace(address)
		if err := checkPeer(name, address); err != nil {
			return nil, err
		}
		if peers[name] != "" {
			return nil, fmt.Errorf("duplicate node name %q: give each node its own name", name)
		}
		if addresses[address] {
			return nil, fmt.Errorf("duplicate address %s: give each node its own address", address)
		}
		peers[name], addresses[address] = address, true
	}
	return peers, nil
}
