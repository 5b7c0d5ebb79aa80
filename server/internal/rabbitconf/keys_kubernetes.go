package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/cluster"
)

const (
	ordinalKey = "cluster_formation.k8s.ordinal_start"
	seedKey    = "cluster_formation.k8s.seed_node"
	suffixKey  = "cluster_formation.k8s.hostname_suffix"
	serviceKey = "cluster_formation.k8s.service_name"
)

func (l *loader) usesKubernetes() bool {
	return slices.Contains([]string{"k8s", "kubernetes"}, strings.TrimPrefix(l.value(backendKey), "rabbit_peer_discovery_"))
}

// formFromPods translates rabbit_peer_discovery_k8s into --cluster-service and its companions.
func (l *loader) formFromPods() verdict {
	e := l.entries[slices.IndexFunc(l.entries, func(e entry) bool { return e.key == backendKey })]
	size := l.value(sizeKey)
	if size == "" || size == "0" {
		// Without it, a first pod that has lost its volume could not know that it is not alone.
		return refuse("also set %s to the number of replicas, or set --node-name, --cluster-listen, --cluster-peers and "+
			"--cluster-secret-file; %s", sizeKey, Standalone)
	}
	pod, service, err := l.findPod()
	if err == nil {
		err = l.setClusterSecret(e)
		if err != nil {
			delete(l.Settings, "cluster-secret-file") // it would make a single pod an incomplete cluster
			err = fmt.Errorf("%w; give all pods a cookie from openssl rand -hex 32, or set --cluster-secret-file", err)
		}
	}
	switch {
	case err != nil && size == "1":
		return verdict{Irrelevant, fmt.Sprintf("%s is 1, so this node is standalone; no pod can join it, because %v", sizeKey, err)}
	case err != nil:
		return refuse("%v; %s", err, Standalone)
	}
	nodes := []node{{host: pod}}
	l.assignPorts(nodes)
	l.set("node-name", pod, e)
	l.set("cluster-service", service, e)
	l.set("cluster-size", size, e)
	l.set("cluster-first-ordinal", l.firstOrdinal(), e)
	l.set("cluster-listen", address(l.peerInterface(nodes, 0), nodes[0].port), e)
	return verdict{Applied, "sets --cluster-service " + service + " and --cluster-size " + size}
}

func (l *loader) firstOrdinal() string { return cmp.Or(l.value(ordinalKey), "0") }

// findPod returns this pod's name, and the domain of its headless Service.
func (l *loader) findPod() (pod, service string, _ error) {
	_, host, _ := strings.Cut(l.env("RABBITMQ_NODENAME"), "@")
	if host == "" || net.ParseIP(host) != nil {
		host = l.Hostname
	}
	pod, domain, _ := strings.Cut(strings.ToLower(host), ".")
	if !cluster.IsPodName(pod) {
		return "", "", fmt.Errorf("the host name %s is not that of a StatefulSet's pod, such as rabbitmq-0", pod)
	}
	suffix := cmp.Or(l.value(suffixKey), l.Env("K8S_HOSTNAME_SUFFIX"))
	service = cmp.Or(domain, strings.TrimPrefix(suffix, "."), l.value(serviceKey), l.Env("K8S_SERVICE_NAME"))
	if service == "" {
		return "", "", errors.New("the pod's headless Service is unknown; set RABBITMQ_NODENAME to rabbit@POD.SERVICE.NAMESPACE")
	}
	return pod, service, nil
}

// checkSeed accepts a pod of the same StatefulSet. With any other seed, RabbitMQ would join another cluster.
func checkSeed(l *loader, e entry) verdict {
	if l.formation().class != Applied {
		return describeNodeKey(l, e)
	}
	statefulSet := func(pod string) string { return pod[:strings.LastIndexByte(pod, '-')+1] }
	own, _, _ := l.findPod()
	_, seed, _ := strings.Cut(e.value, "@")
	if statefulSet(shortHost(seed)) != statefulSet(own) {
		return refuse("the seed must be a pod of this StatefulSet; to join another cluster, list its nodes in --cluster-peers")
	}
	return verdict{Satisfied, "the pods of the StatefulSet form the cluster together"}
}
