//go:build linux

package qualify

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// levels is what an idle broker holds, by resource.
type levels map[string]int

// allowances is how far a resource may stay above the level of a new broker. They do not grow with
// the length of the campaign.
var allowances = levels{
	"goroutines":           15,
	"open files":           15,
	"MiB of live heap":     100, // a node keeps up to 64 MiB of its Raft log in memory
	"MiB of resident size": 200,
	"MiB of disk":          300, // the reserve, and the journal and log files that are kept for reuse
}

var levelMetrics = map[string]struct {
	name string
	unit float64
}{
	"goroutines":           {"go_goroutines", 1},
	"open files":           {"rabbitmq_process_open_fds", 1},
	"MiB of live heap":     {"go_memstats_heap_alloc_bytes", 1 << 20},
	"MiB of resident size": {"rabbitmq_process_resident_memory_bytes", 1 << 20},
}

// metrics has the values of a node's series, by their names with the labels.
type metrics map[string]float64

func (n *node) metrics() (metrics, error) {
	text, err := n.api().Try("GET", "/metrics", nil)
	result := metrics{}
	for line := range strings.Lines(text) {
		end := strings.LastIndex(line, " ")
		if value, err := strconv.ParseFloat(strings.TrimSpace(line[end+1:]), 64); err == nil && end > 0 {
			result[line[:end]] = value
		}
	}
	return result, err
}

func (n *node) levels() (levels, error) {
	values, err := n.metrics()
	if err != nil {
		return nil, err
	}
	result := levels{"MiB of disk": int(n.disk.Used(n.c) >> 20)}
	for resource, metric := range levelMetrics {
		value, ok := values[metric.name]
		if !ok {
			return nil, fmt.Errorf("%s has no metric %s", n.Name, metric.name)
		}
		result[resource] = int(value / metric.unit)
	}
	return result, nil
}

// byRole returns the running brokers under the names of their roles.
func (c *campaign) byRole() map[string][]*node {
	leader := c.healthy()
	return map[string][]*node{"leader": {leader}, "follower": c.others(leader), "downstream": {c.downstream}}
}

// idleLevels measures the new brokers.
func (c *campaign) idleLevels() map[string]levels {
	idle := map[string]levels{}
	for role, nodes := range c.byRole() {
		c.await("the levels are measured", func() (err error) {
			idle[role], err = nodes[0].levels()
			return err
		})
		c.note("new %s: %v", role, idle[role])
	}
	return idle
}

// checkLevels waits until the brokers have released what the cycle's clients and objects needed.
func (c *campaign) checkLevels(idle map[string]levels) {
	c.note("all objects are deleted")
	var summary []string
	c.await("the resources are released", func() (errs error) {
		summary = nil
		for role, nodes := range c.byRole() {
			for _, n := range nodes {
				now, err := n.levels()
				errs = errors.Join(errs, err)
				summary = append(summary, fmt.Sprintf("%s %s: %v", role, n.Name, now))
				for resource, value := range now {
					if value > idle[role][resource]+allowances[resource] {
						errs = errors.Join(errs, fmt.Errorf("leak: the %s %s has %d %s, and had %d when it was new",
							role, n.Name, value, resource, idle[role][resource]))
					}
				}
			}
		}
		return errs
	})
	for _, line := range summary {
		c.note("%s", line)
	}
}
