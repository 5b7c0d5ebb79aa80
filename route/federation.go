package route

import "github.com/firemq/firemq/frames/table"

// ReceivedFrom is the header in which federation links list the brokers that a message has left,
// the most recent first.
const ReceivedFrom = "x-received-from"

// HopLimit decides which messages may cross a federation link to its downstream.
type HopLimit struct {
	MaxHops     int64
	ClusterName string // of the downstream
	VHost       string
}

// Allows reports whether a message has hops left and has not been at the downstream before.
func (l *HopLimit) Allows(headers table.Table) bool {
	path, ok := headers.Get(ReceivedFrom)
	if !ok || path.Kind != table.Array {
		return true
	}
	return int64(len(path.List)) < l.MaxHops && !Visited(path.List, l.ClusterName, l.VHost)
}

// Visited reports whether the path of a federated message or binding includes a cluster's vhost.
func Visited(path []table.Value, clusterName, vhost string) bool {
	for i := range path {
		cluster, hasCluster := path[i].Table.Get("cluster-name")
		at, hasVHost := path[i].Table.Get("vhost")
		if hasCluster && hasVHost && cluster.Str == clusterName && at.Str == vhost {
			return true
		}
	}
	return false
}

// Arguments returns the arguments of an x-federation-upstream exchange with this limit.
func (l *HopLimit) Arguments() table.Table {
	return table.Table{
		{Name: "x-max-hops", Value: table.IntValue(l.MaxHops)},
		{Name: "x-downstream-name", Value: table.StringValue(l.ClusterName)},
		{Name: "x-downstream-vhost", Value: table.StringValue(l.VHost)},
	}
}

// federationIndex is the fanout that a downstream broker declares in front of its link's queue.
type federationIndex[Q comparable] struct {
	fanoutIndex[Q]
	limit HopLimit
}

func newFederationIndex[Q comparable](args table.Table) (*federationIndex[Q], error) {
	value, _ := args.Get("x-max-hops")
	maxHops, ok := value.AsInt()
	if !ok {
		return nil, &ArgumentError{"Argument x-max-hops is missing or not an integer"}
	}
	name, _ := args.Get("x-downstream-name")
	vhost, _ := args.Get("x-downstream-vhost")
	return &federationIndex[Q]{limit: HopLimit{maxHops, name.Str, vhost.Str}}, nil
}

func (x *federationIndex[Q]) match(w *walk[Q]) bool {
	return x.limit.Allows(w.headers) && x.fanoutIndex.match(w)
}
