package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/secretfile"
)

const (
	backendKey = "cluster_formation.peer_discovery_backend"
	nodesKey   = "cluster_formation.classic_config.nodes"
	sizeKey    = "cluster_formation.target_cluster_size_hint"
	peerPort   = 25672

	// Standalone tells an operator how to keep independent brokers, as earlier releases ran them.
	Standalone = "to run a standalone broker, set --" + Ignore + " cluster_formation"
)

// clusterRules are the keys for cluster formation and replication.
var clusterRules = []rule{
	{nodesKey + ".$node", formFromNodes},
	{backendKey, checkBackend},
	{sizeKey, checkSize},
	{ordinalKey + " " + suffixKey + " " + serviceKey, describeNodeKey},
	{seedKey, checkSeed},
	{"autocluster.* clusterer.*", requireStaticNodes},
	{`distribution.listener.interface distribution.listener.port_range.min distribution.listener.port_range.max
		kernel.inet_dist_use_interface kernel.inet_dist_listen_min kernel.inet_dist_listen_max
		RABBITMQ_DIST_PORT RABBITMQ_ERLANG_COOKIE`, describeNodeKey},
	{"RABBITMQ_NODENAME RABBITMQ_USE_LONGNAME", nameNode},
	{"cluster_formation.node_type", always(Satisfied, allReplicate)},
	{`cluster_formation.k8s.* cluster_formation.dns.* cluster_formation.aws.* cluster_formation.consul.* cluster_formation.etcd.*
		cluster_formation.peer_discovery_k8s.* cluster_formation.peer_discovery_dns.* cluster_formation.peer_discovery_aws.*
		cluster_formation.peer_discovery_consul.* cluster_formation.peer_discovery_etcd.* cluster_formation.proxy.*
		cluster_formation.registration.* cluster_formation.perform_registration aws.*`,
		always(Irrelevant, "FireMQ contacts no discovery service")},
	{"cluster_formation.node_cleanup.*", always(Irrelevant, "only firemq cluster remove removes a node")},
	{`cluster_formation.internal_lock_retries cluster_formation.lock_retry_limit cluster_formation.lock_retry_timeout
		cluster_formation.discovery_retry_limit cluster_formation.discovery_retry_interval
		cluster_formation.randomized_startup_delay_range.*`, always(Irrelevant, "a node waits until all listed nodes run")},
	{"cluster_partition_handling.* autoheal_state_transition_timeout", always(Satisfied, "a minority always pauses, so partitions cannot diverge")},
	{"cluster_keepalive_interval", always(Irrelevant, "--cluster-election-timeout decides when a node counts as lost")},
	{`queue_master_locator queue_leader_locator quorum_queue.initial_cluster_size quorum_cluster_size
		quorum_queue.continuous_membership_reconciliation.$name quorum_membership_reconciliation_enabled
		quorum_membership_reconciliation_auto_remove quorum_membership_reconciliation_interval
		quorum_membership_reconciliation_trigger_interval quorum_membership_reconciliation_target_group_size`, always(Satisfied, allReplicate)},
}

var ownPeers = verdict{Satisfied, "--cluster-peers or --cluster-service names the nodes"}

func (l *loader) hasOwnPeers() bool {
	peers, _ := l.Own("cluster-peers")
	service, _ := l.Own("cluster-service")
	return peers+service != ""
}

func (l *loader) usesNodeList() bool {
	return slices.Contains([]string{"", "classic_config", "classic", "config"}, strings.TrimPrefix(l.value(backendKey), "rabbit_peer_discovery_"))
}

// requireStaticNodes refuses discovery, because each node would start as an independent broker.
func requireStaticNodes(l *loader, e entry) verdict {
	if l.hasOwnPeers() {
		return ownPeers
	}
	note := "FireMQ discovers nodes only with the backend k8s; list them in " + nodesKey + ".N with the backend classic_config, " +
		"or set --node-name, --cluster-listen, --cluster-peers and --cluster-secret-file"
	if within(e.key, "cluster_formation") {
		note += "; " + Standalone
	}
	return verdict{Refused, note}
}

func checkBackend(l *loader, e entry) verdict {
	switch {
	case l.usesNodeList():
		return verdict{Satisfied, "FireMQ forms a cluster from a node list"}
	case l.usesKubernetes():
		return l.formation()
	case l.value(sizeKey) == "1" && !l.hasOwnPeers():
		return verdict{Irrelevant, sizeKey + " is 1, so this node is standalone"}
	}
	return requireStaticNodes(l, e)
}

func checkSize(l *loader, e entry) verdict {
	if l.usesKubernetes() {
		return describeNodeKey(l, e)
	}
	if e.value == "1" || e.value == "0" || !l.usesNodeList() || strings.Contains(l.numbered(nodesKey), ",") {
		return verdict{Satisfied, "the node list decides the size of the cluster"}
	}
	return requireStaticNodes(l, e)
}

func describeNodeKey(l *loader, _ entry) verdict {
	if class := l.formation().class; class == Applied || class == Refused {
		return verdict{Applied, "it takes effect when the cluster forms"}
	}
	return verdict{Irrelevant, "it applies only to a cluster that the cluster_formation keys describe"}
}

// nameNode only warns of a value that needs a shell, because a name must not prevent the start.
func nameNode(l *loader, e entry) verdict {
	if product, _ := l.Own("product"); product != "RabbitMQ" {
		return describeNodeKey(l, e)
	}
	if l.Env(e.key) == "" && l.script[e.key].computed {
		return verdict{Irrelevant, "FireMQ does not run this script; set that variable in the environment"}
	}
	if e.key == "RABBITMQ_NODENAME" {
		l.Node.Name = l.env(e.key)
	} else {
		l.Node.UseLongName = l.env(e.key)
	}
	return verdict{Applied, "it decides the node's name"}
}

func formFromNodes(l *loader, _ entry) verdict {
	if l.usesKubernetes() {
		return verdict{Irrelevant, backendKey + " selects another backend"}
	}
	return l.formation()
}

// formation applies the node list or the discovery of pods once, and returns the verdict of all its entries.
func (l *loader) formation() verdict {
	if l.formed == nil {
		l.formed = new(l.formCluster())
	}
	return *l.formed
}

func (l *loader) formCluster() verdict {
	first := slices.IndexFunc(l.entries, func(e entry) bool { return within(e.key, nodesKey) })
	switch {
	case l.hasOwnPeers():
		return ownPeers
	case l.usesKubernetes():
		return l.formFromPods()
	case first < 0 || !l.usesNodeList():
		return verdict{Irrelevant, backendKey + " selects another backend"}
	}
	e := l.entries[first]
	nodes, err := parseNodes(l.numbered(nodesKey))
	if err != nil {
		return refuse("%v; %s", err, Standalone)
	}
	name, self := l.findSelf(nodes)
	switch {
	case self < 0:
		return refuse("the list does not include this node, %s; add it or correct RABBITMQ_NODENAME; %s", name, Standalone)
	case len(nodes) == 1:
		return verdict{Satisfied, "the list names only this node, so it is standalone"}
	}
	err = l.setClusterSecret(e)
	if err != nil {
		return refuse("%v; give all nodes a cookie from openssl rand -hex 32, or set --cluster-secret-file; %s", err, Standalone)
	}
	l.assignPorts(nodes)
	var peers []string
	for _, n := range nodes {
		peers = append(peers, n.name()+"="+address(n.host, n.port))
	}
	l.set("node-name", nodes[self].name(), e)
	l.set("cluster-peers", strings.Join(peers, ","), e)
	l.set("cluster-listen", address(l.peerInterface(nodes, self), nodes[self].port), e)
	if len(nodes) == 2 {
		l.warn("%s: a cluster of two nodes stops when either fails; add a third node", e.place)
	}
	return verdict{Applied, "sets --cluster-peers " + strings.Join(peers, ",")}
}

// node is an Erlang node name, PREFIX@HOST.
type node struct{ prefix, host, port string }

var nodeName = regexp.MustCompile(`^(\w[\w-]*)@([\w.-]+)$`)

// parseNodes sorts the nodes, so that files may list them in any order.
func parseNodes(list string) (nodes []node, _ error) {
	for name := range strings.SplitSeq(list, ",") {
		m := nodeName.FindStringSubmatch(name)
		if m == nil {
			return nil, errors.New("expected node names such as rabbit@HOST")
		}
		nodes = append(nodes, node{prefix: m[1], host: strings.ToLower(m[2])})
	}
	slices.SortStableFunc(nodes, func(a, b node) int { return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.prefix, b.prefix)) })
	return slices.Compact(nodes), nil
}

func shortHost(host string) string {
	if net.ParseIP(host) != nil {
		return host
	}
	short, _, _ := strings.Cut(host, ".")
	return short
}

// name is stored in the data directory, so it must not depend on the other nodes.
func (n node) name() string {
	const longest = 63
	prefix := n.prefix + "-"
	if n.prefix == "rabbit" {
		prefix = ""
	}
	if len(prefix+n.host) > longest {
		return prefix + shortHost(n.host)
	}
	return prefix + n.host
}

// findSelf returns this node's name as RabbitMQ derives it, and its index in nodes or -1.
func (l *loader) findSelf(nodes []node) (name string, index int) {
	prefix, host, named := strings.Cut(cmp.Or(l.env("RABBITMQ_NODENAME"), "rabbit"), "@")
	if !named {
		host = shortHost(l.Hostname)
	}
	return prefix + "@" + host, slices.IndexFunc(nodes, func(n node) bool {
		derived := !named && (strings.EqualFold(shortHost(n.host), host) || n.host == "localhost")
		return n.prefix == prefix && (derived || strings.EqualFold(n.host, host))
	})
}

// assignPorts replaces the lookup in epmd. Nodes on different hosts use the same port. Nodes that
// share a host use consecutive ports, whose start cannot come from a setting of one node.
func (l *loader) assignPorts(nodes []node) {
	number := func(text string) int {
		n, _ := strconv.Atoi(text)
		return n
	}
	offsets, widest := make([]int, len(nodes)), 0
	for i := 1; i < len(nodes); i++ {
		if nodes[i].host == nodes[i-1].host {
			offsets[i] = offsets[i-1] + 1
			widest = max(widest, offsets[i])
		}
	}
	low := number(l.value("distribution.listener.port_range.min", "kernel.inet_dist_listen_min"))
	high := number(l.value("distribution.listener.port_range.max", "kernel.inet_dist_listen_max"))
	base := peerPort
	switch {
	case low > 0 && max(high-low, 0) >= widest:
		base = low
	case widest == 0:
		base = cmp.Or(number(l.env("RABBITMQ_DIST_PORT")), peerPort+number(cmp.Or(l.env("RABBITMQ_NODE_PORT"), "5672"))-5672)
	default:
		l.warn("nodes on the same host use the peer ports from %d up, in name order; "+
			"to move them, give all nodes the same distribution.listener.port_range.min and .max", base)
	}
	for i := range nodes {
		nodes[i].port = strconv.Itoa(base + offsets[i])
	}
}

// peerInterface keeps the peer port of a cluster on one machine off the network.
func (l *loader) peerInterface(nodes []node, self int) string {
	configured := l.value("distribution.listener.interface", "kernel.inet_dist_use_interface")
	remote := func(n node) bool { return n.host != "localhost" && !net.ParseIP(n.host).IsLoopback() }
	if configured != "" || slices.ContainsFunc(nodes, remote) {
		return configured
	}
	return nodes[self].host
}

var cookieArgument = regexp.MustCompile(`-setcookie\s+["']?([^\s"']+)`)

// setClusterSecret finds the Erlang cookie in RabbitMQ's order.
func (l *loader) setClusterSecret(e entry) error {
	file, _ := l.Own("cluster-secret-file")
	cookie, _ := l.Own("cluster-cookie")
	if file+cookie != "" {
		return nil
	}
	cookie = l.env("RABBITMQ_ERLANG_COOKIE")
	if m := cookieArgument.FindStringSubmatch(l.env(vmArguments[0]) + " " + l.env(vmArguments[1])); cookie == "" && m != nil {
		cookie = m[1]
	}
	if cookie = strings.TrimSpace(cookie); cookie != "" {
		if len(cookie) < secretfile.MinKey {
			return fmt.Errorf("the Erlang cookie is shorter than %d bytes", secretfile.MinKey)
		}
		l.set("cluster-cookie", cookie, entry{key: "RABBITMQ_ERLANG_COOKIE", place: environment})
		return nil
	}
	file = filepath.Join(cmp.Or(l.Env("HOME"), l.Env("USERPROFILE"), "/var/lib/rabbitmq"), ".erlang.cookie")
	content, err := l.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the cluster needs a secret, but RABBITMQ_ERLANG_COOKIE is not set and %s does not exist", file)
	}
	if err == nil {
		_, err = secretfile.Keys(file, content)
	}
	l.set("cluster-secret-file", file, e)
	return err
}
