package cluster

import (
	"fmt"
	"net"
	"regexp"
	"strconv"
)

// MaxPods bounds the size and the ordinals of a StatefulSet, so that a typing error is refused.
const MaxPods = 99

// furtherPods is how many pods beyond its list an empty node asks before it founds a cluster. It
// covers a StatefulSet that has grown from one pod to five without an update of its size setting.
const furtherPods = 4

// StatefulSet derives a cluster's nodes from the host names of Kubernetes pods. The pod NAME-N is
// the node NAME-N at the address NAME-N.Service:Port.
type StatefulSet struct {
	Service      string // the domain of the headless Service
	Port         string
	Size         int // the pods that found the cluster
	FirstOrdinal int
}

var podName = regexp.MustCompile(`^([a-z0-9][a-z0-9-]*-)(0|[1-9][0-9]{0,8})$`)

// IsPodName reports whether a StatefulSet could have given name to a pod.
func IsPodName(name string) bool { return podName.MatchString(name) }

// Nodes returns NAME=HOST:PORT items for the node called self, in the order of their ordinals. peers
// has the founders, and extends to self. further has the pods that may exist beyond them.
func (s StatefulSet) Nodes(self string) (peers, further []string, err error) {
	match := podName.FindStringSubmatch(self)
	if match == nil {
		return nil, nil, fmt.Errorf("node name %q is not the name of a StatefulSet's pod, such as firemq-0", self)
	}
	prefix := match[1]
	ordinal, _ := strconv.Atoi(match[2]) // the pattern allows only numbers that fit
	index := ordinal - s.FirstOrdinal
	if index < 0 || index >= MaxPods {
		return nil, nil, fmt.Errorf("pod %s is not among the %d pods from ordinal %d; correct --cluster-first-ordinal",
			self, MaxPods, s.FirstOrdinal)
	}
	listed := max(s.Size, index+1)
	var items []string
	for i := range listed + furtherPods {
		name := prefix + strconv.Itoa(s.FirstOrdinal+i)
		items = append(items, name+"="+net.JoinHostPort(name+"."+s.Service, s.Port))
	}
	return items[:listed:listed], items[listed:], nil
}
