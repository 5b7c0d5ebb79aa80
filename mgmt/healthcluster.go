package mgmt

import "fmt"

func checkQuorumCritical(r *request) error {
	c := r.s.cluster()
	if len(c.Nodes) == 1 {
		return singleNode(r)
	}
	if !c.Critical(c.Self) {
		return r.health("", nil)
	}
	// One Raft group holds all queues, so a single entry stands for them.
	group := map[string]string{
		"name": "(all)", "readable_name": "all durable queues", "virtual_host": "(not applicable)", "type": "process",
	}
	return r.health("There are quorum queues that would lose their quorum if the target node is shut down",
		map[string]any{"queues": []any{group}})
}

func checkClusterSize(r *request) error {
	c := r.s.cluster()
	if _, online := c.Voters(); online < len(c.Nodes) {
		return r.health(fmt.Sprintf("only %d of %d nodes are reachable voters", online, len(c.Nodes)), nil)
	}
	return r.health("", nil)
}
