package cluster

// ProjectedFree returns, by name, the Resources.DiskFree of each reachable voter.
func (n *Node) ProjectedFree() map[string]int64 {
	free, members := map[string]int64{}, n.currentView().membership
	for name, r := range n.reachable() {
		if x, _ := members.byName(name); x.Voter && x.ID == r.ID {
			free[name] = r.Resources.DiskFree
		}
	}
	return free
}
