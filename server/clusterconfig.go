package server

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/server/internal/rabbitconf"
)

// Cluster makes the server a node of a cluster. The zero value is a standalone broker.
type Cluster struct {
	Listen          string        // listener for the other nodes
	Peers           []string      // NAME=HOST:PORT of every node, including this one
	SecretFile      string        // shared by all nodes
	Cookie          string        // the secret itself, if SecretFile is empty
	ElectionTimeout time.Duration // 0: 500 ms
	PreferredLeader string        // the node that should lead while it is healthy; "": none
	AllowLag        bool          // let a slow node fall behind instead of throttling publishers
	// CountDisconnects makes failovers and failed nodes count toward delivery limits, as failed clients do.
	CountDisconnects bool

	// Service is the domain of a StatefulSet's headless Service. Its pods then replace Peers.
	Service      string
	Size         int // the pods that found the cluster
	FirstOrdinal int // of the StatefulSet
}

func (c Cluster) enabled() bool {
	_, listens := address(c.Listen)
	return listens || len(c.Peers) > 0 || c.SecretFile+c.Cookie != "" || c.PreferredLeader != "" || c.AllowLag ||
		c.Service != "" || c.Size != 0 || c.FirstOrdinal != 0
}

var clusterSettings = []Setting{
	{
		Flag: "node-name", Section: "cluster", Key: "node_name", Default: "", Arg: "name", kind: text,
		Help:  "name of this node; required in a cluster, otherwise the host name by default",
		apply: field(func(c *Config) *string { return &c.Options.NodeName }, parseNodeName),
	},
	{
		Flag: "cluster-listen", Section: "cluster", Key: "listen", Default: "off", Arg: "host:port", kind: listener,
		Help:  "listener for the other cluster nodes: host:port, port or off",
		apply: field(func(c *Config) *string { return &c.Options.Cluster.Listen }, parseListener),
	},
	{
		Flag: "cluster-peers", Section: "cluster", Key: "peers", Default: "", Arg: "nodes", kind: list,
		Help: "comma-separated NAME=HOST:PORT of every cluster node, including this one",
		apply: field(func(c *Config) *[]string { return &c.Options.Cluster.Peers }, func(s string) ([]string, error) {
			items, _ := parseList(s)
			_, err := cluster.ParsePeers(items)
			return items, err
		}),
	},
	{
		Flag: "cluster-secret-file", Section: "cluster", Key: "secret_file", Default: "", Arg: "file", kind: text,
		Help:  "file with the secret that all cluster nodes share, at least 32 bytes",
		apply: field(func(c *Config) *string { return &c.Options.Cluster.SecretFile }, parseText),
	},
	{
		Flag: "cluster-cookie", Section: "cluster", Key: "cookie", Default: "", Arg: "secret", kind: text, Secret: true,
		Help:  "the shared secret itself, if cluster.secret_file is not set",
		apply: field(func(c *Config) *string { return &c.Options.Cluster.Cookie }, parseText),
	},
	{
		Flag: "cluster-service", Section: "cluster", Key: "service", Default: "", Arg: "domain", kind: text,
		Help:  "headless Service of the StatefulSet whose pods form the cluster, in place of cluster.peers",
		apply: field(func(c *Config) *string { return &c.Options.Cluster.Service }, parseService),
	},
	{
		Flag: "cluster-size", Section: "cluster", Key: "size", Default: "0", Arg: "count", kind: count,
		Help:  "number of pods that found the cluster of cluster.service; further pods join it",
		apply: field(func(c *Config) *int { return &c.Options.Cluster.Size }, countWithin(0, cluster.MaxPods)),
	},
	{
		Flag: "cluster-first-ordinal", Section: "cluster", Key: "first_ordinal", Default: "0", Arg: "number", kind: count,
		Help:  "ordinal of the StatefulSet's first pod",
		apply: field(func(c *Config) *int { return &c.Options.Cluster.FirstOrdinal }, countWithin(0, math.MaxInt32)),
	},
	{
		Flag: "cluster-election-timeout", Section: "cluster", Key: "election_timeout", Default: "500ms", Arg: "duration", kind: duration,
		Help:  "elect a new leader after one to two times this long without a heartbeat",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Cluster.ElectionTimeout }, durationWithin(100*time.Millisecond, time.Minute)),
	},
	{
		Flag: "cluster-preferred-leader", Section: "cluster", Key: "preferred_leader", Default: "", Arg: "name", kind: text,
		Help:  "node that should lead while it is healthy; set the same name on every node",
		apply: field(func(c *Config) *string { return &c.Options.Cluster.PreferredLeader }, parseNodeName),
	},
	{
		Flag: "cluster-allow-lag", Section: "cluster", Key: "allow_lag", Default: "false", kind: boolean,
		Help:  "let a slow node fall behind instead of throttling publishers until it has caught up",
		apply: field(func(c *Config) *bool { return &c.Options.Cluster.AllowLag }, parseBool),
	},
	{
		Flag: "cluster-count-disconnects", Section: "cluster", Key: "count_disconnects", Default: "false", kind: boolean,
		Help:  "count a failover or a failed node toward the delivery limit of every unacknowledged message",
		apply: field(func(c *Config) *bool { return &c.Options.Cluster.CountDisconnects }, parseBool),
	},
}

func parseNodeName(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	return s, cluster.CheckName(s)
}

// checkCluster rejects incomplete or contradictory cluster settings.
func (o *Options) checkCluster() error {
	c := o.Cluster
	_, listens := address(c.Listen)
	var missing []string
	for i, set := range []bool{o.NodeName != "", listens, len(c.Peers) > 0, c.SecretFile+c.Cookie != ""} {
		if !set {
			missing = append(missing, "--"+clusterSettings[i].Flag)
		}
	}
	switch peers, err := cluster.ParsePeers(c.Peers); {
	case !c.enabled() || err != nil:
		return err
	case len(missing) > 0:
		return fmt.Errorf("incomplete cluster settings: also set %s", strings.Join(missing, ", "))
	case peers[o.NodeName] == "":
		return fmt.Errorf("--cluster-peers does not list this node: add %s=HOST:PORT, or correct --node-name", o.NodeName)
	case c.PreferredLeader != "" && peers[c.PreferredLeader] == "":
		return fmt.Errorf("--cluster-peers does not list the preferred leader: add %s=HOST:PORT, or correct --cluster-preferred-leader", c.PreferredLeader)
	case o.Ephemeral || o.NoSync:
		return errors.New("a cluster node must fsync its data: remove --ephemeral, --dev and --fsync=false")
	}
	return cluster.CheckSecret(c.SecretFile, c.Cookie)
}

// checkFormation is discoverPeers and checkCluster. If RabbitMQ's keys configure the cluster, its errors
// also say how to stay standalone, because earlier releases ignored those keys.
func (c *Config) checkFormation() error {
	o, nodes := &c.Options, c.values[c.at("cluster-peers")]
	if o.Cluster.Service != "" {
		if len(o.Cluster.Peers) > 0 {
			return errors.New("--cluster-service and --cluster-peers both name the nodes: remove one of them")
		}
		nodes = c.values[c.at("cluster-service")]
	}
	err := o.discoverPeers()
	if err == nil {
		err = o.checkCluster()
	}
	if nodes.source != byRabbitMQ {
		return err
	}
	if err == nil && o.Cluster.enabled() && hasStandaloneData(o.Data) && !o.isFirstPod() {
		err = fmt.Errorf("data directory %s belongs to a standalone broker and was not changed; to form the cluster, "+
			"run %s on the one node whose data it should keep, and give the others empty directories",
			o.Data, shell.Join("firemq", "cluster", "init", "--data", o.Data))
	}
	if err != nil {
		return fmt.Errorf("%s: %w; %s", nodes.name, err, rabbitconf.Standalone)
	}
	return nil
}
