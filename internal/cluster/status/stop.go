package status

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// AwaitStopTimeout ends one request to await a stop. The client repeats it, and can show the reason
// meanwhile.
const AwaitStopTimeout = 3 * time.Second

// Critical reports whether stopping the named voter would leave no majority of complete copies.
func (c Cluster) Critical(name string) bool {
	votes, others := false, 0
	for _, n := range c.Nodes {
		if n.Name == name {
			votes = n.Voter()
		} else if n.Healthy() {
			others++
		}
	}
	all, _ := c.Voters()
	return votes && others <= all/2
}

// WhyNeeded explains why the node that reports c must wait before it stops, or returns "". It is Critical
// without the cases in which waiting cannot help.
func (c Cluster) WhyNeeded() string {
	c.Nodes = slices.Clone(c.Nodes)
	var problems []string
	anyStays := false
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Name == c.Self {
			continue
		}
		// Of the nodes that ask together, the last name goes first, as in a StatefulSet's rollout.
		n.Stopping = n.Stopping || n.AwaitsStop && n.Name > c.Self
		anyStays = anyStays || n.Reachable && !n.AwaitsStop && !n.Stopping
		if !n.Healthy() {
			problems = append(problems, fmt.Sprintf("node %s %s", n.Name, n.problem()))
		}
	}
	// A cluster of two has no majority to spare even without problems.
	if !c.Critical(c.Self) || !anyStays || len(problems) == 0 {
		return ""
	}
	return "the majority needs this node: " + strings.Join(problems, ", ")
}
