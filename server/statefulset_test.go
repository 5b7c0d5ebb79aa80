package server

import (
	"path/filepath"
	"strings"
	"testing"
)

const podDiscovery = "cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s\ncluster_formation.target_cluster_size_hint = "

func podSources(t *testing.T, conf string, variables ...string) Sources {
	return Sources{RabbitMQDir: etc(t, "rabbitmq.conf", podDiscovery+conf), Env: environment(variables...)}
}

func TestKubernetesKeysConfigureACluster(t *testing.T) {
	for _, c := range []struct{ conf, self, want string }{
		{"3", "mq-1.nodes.shop", "mq-0=mq-0.nodes.shop:25672,mq-1=mq-1.nodes.shop:25672,mq-2=mq-2.nodes.shop:25672"},
		{"1", "mq-0.nodes", "mq-0=mq-0.nodes:25672"},
		{"1", "mq-1.nodes", "mq-0=mq-0.nodes:25672,mq-1=mq-1.nodes:25672"},
		{"1\ncluster_formation.k8s.hostname_suffix = .a.b", "mq-0", "mq-0=mq-0.a.b:25672"},
		{"1\ncluster_formation.k8s.service_name = a\ndistribution.listener.port_range.min = 4000", "mq-0", "mq-0=mq-0.a:4000"},
		{"2\ncluster_formation.k8s.ordinal_start = 1\ncluster_formation.k8s.seed_node = rabbit@mq-1.a", "mq-2.a", "mq-1=mq-1.a:25672,mq-2=mq-2.a:25672"},
	} {
		config := mustResolve(t, podSources(t, c.conf, "RABBITMQ_NODENAME", "rabbit@"+c.self, "RABBITMQ_ERLANG_COOKIE", testCookie))
		name, _, _ := strings.Cut(c.self, ".")
		if o := config.Options; strings.Join(o.Cluster.Peers, ",") != c.want || o.NodeName != name || config.Warnings != nil {
			t.Errorf("%q on %s: node %s of %q, warnings %q", c.conf, c.self, o.NodeName, o.Cluster.Peers, config.Warnings)
		}
	}
}

func TestInvalidKubernetesKeys(t *testing.T) {
	for _, c := range []struct{ conf, self, cookie, want string }{
		{"0", "mq-0.a", testCookie, "number of replicas"},
		{"300", "mq-0.a", testCookie, "between 0 and 99"},
		{"3", "mq-5d9c7.a", testCookie, "not that of a StatefulSet's pod"},
		{"3", "mq-0", testCookie, "headless Service is unknown"},
		{"3", "mq-0.a", "short", "openssl rand"},
		{"3\ncluster_formation.k8s.ordinal_start = 1", "mq-0.a", testCookie, "--cluster-first-ordinal"},
		{"3\ncluster_formation.k8s.seed_node = rabbit@old-0.a", "mq-0.a", testCookie, "a pod of this StatefulSet"},
	} {
		wantError(t, podSources(t, c.conf, "RABBITMQ_NODENAME", "rabbit@"+c.self, "RABBITMQ_ERLANG_COOKIE", c.cookie), c.want)
	}
	for flag, want := range map[string]string{"cluster-peers": "remove one of them", "cluster-size": "also needs --cluster-size"} {
		flags := clusterCompanions("cluster-service")
		flags["cluster-service"] = "peers"
		flags[flag] = map[string]string{"cluster-peers": "mq-0=h:1", "cluster-size": "0"}[flag]
		wantError(t, Sources{Flags: flags}, want)
	}
	wantError(t, Sources{Flags: map[string]string{"cluster-size": "3"}}, "also set --cluster-service")
}

// Earlier releases ran each of these as a standalone broker.
func TestSinglePodStaysStandalone(t *testing.T) {
	old := etc(t, "data/journal/1", "", ".erlang.cookie", "short")
	pod := []string{"RABBITMQ_NODENAME", "rabbit@mq-0.a", "RABBITMQ_ERLANG_COOKIE", testCookie}
	for name, variables := range map[string][]string{
		"its data":       append(pod, "FIREMQ_DATA", filepath.Join(old, "data")),
		"no fsync":       append(pod, "FIREMQ_FSYNC", "false"),
		"in memory":      append(pod, "FIREMQ_EPHEMERAL", "true"),
		"a short cookie": {"RABBITMQ_NODENAME", "rabbit@mq-0.a", "HOME", old},
		"no StatefulSet": {"RABBITMQ_NODENAME", "rabbit@mq.a", "RABBITMQ_ERLANG_COOKIE", testCookie},
	} {
		if c := mustResolve(t, podSources(t, "1", variables...)).Options.Cluster; c.enabled() {
			t.Errorf("with %s, the pod is a cluster node: %+v", name, c)
		}
	}
}

func TestOnlyTheFirstPodConvertsStandaloneData(t *testing.T) {
	data := filepath.Join(etc(t, "data/journal/1", ""), "data")
	pod := func(host string) Sources {
		return podSources(t, "3", "RABBITMQ_NODENAME", "rabbit@"+host, "RABBITMQ_ERLANG_COOKIE", testCookie, "FIREMQ_DATA", data)
	}
	mustResolve(t, pod("mq-0.a"))
	wantError(t, pod("mq-1.a"), "belongs to a standalone broker")
}
