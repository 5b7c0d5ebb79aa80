package rabbitmqctl

import (
	"cmp"
	"fmt"
	"strconv"

	cluster "github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/ops"
)

// localOverview describes the node that receives the request, even if another one leads.
var localOverview = ops.GetOverview.With(ops.OverviewQuery{Local: true})

// members returns the node's view of its cluster. It is empty for a standalone broker.
func (c *call) members() (view cluster.Cluster, err error) {
	err = c.get(ops.GetCluster.At(), &view)
	if status(err) == 404 || err == nil && len(view.Nodes) == 1 && view.ID == "" { // 404: an older broker
		return cluster.Cluster{}, nil
	}
	return view, err
}

// peerAlarms lists the alarms of all nodes but one.
func (c *call) peerAlarms(self string) ([]string, error) {
	var nodes []object
	alarms, err := []string{}, c.get(ops.ListNodes.At(), &nodes)
	for _, n := range nodes {
		if n.text("name") != self {
			alarms = append(alarms, n.alarms()...)
		}
	}
	return alarms, err
}

func clusterStatus(c *call) error {
	o, n, err := c.node()
	if err != nil {
		return err
	}
	view, viewErr := c.members()
	alarms, alarmErr := c.peerAlarms(o.Node)
	inService, err := c.check(ops.CheckInService.At())
	if err := cmp.Or(viewErr, alarmErr, err); err != nil {
		return err
	}
	alarms = append(alarms, n.alarms()...)
	maintenance := "under maintenance"
	if inService {
		maintenance = "not under maintenance"
	}
	all, running, basics := []string{o.Node}, []string{o.Node}, []string{"Cluster name: " + o.ClusterName}
	if view.Nodes != nil {
		all, running = view.Names()
		basics = append(basics, "Leader: "+cmp.Or(view.Leader, "(none)"))
	}
	productVersions := make(map[string]string)
	for _, m := range view.Nodes {
		productVersions[m.FullName()] = m.Version
	}
	versions, versionLines := make(map[string]any), []string{}
	for _, name := range running {
		versions[name] = map[string]any{"rabbitmq_name": o.ProductName, "rabbitmq_version": o.RabbitMQVersion}
		versionLines = append(versionLines, fmt.Sprintf("%s: RabbitMQ %s, %s %s",
			name, o.RabbitMQVersion, o.ProductName, cmp.Or(productVersions[name], o.ProductVersion)))
	}
	c.announce("Cluster status of node %s ...", o.Node)
	if c.machine() {
		return c.say("%s", compact(map[string]any{
			"cluster_name": o.ClusterName, "disk_nodes": all, "ram_nodes": []string{}, "running_nodes": running,
			"alarms": alarms, "partitions": map[string]any{}, "listeners": map[string]any{o.Node: listenersOf(o.Listeners)},
			"versions": versions, "maintenance_status": map[string]any{o.Node: maintenance}, "feature_flags": []any{},
		}))
	}
	c.section("Basics", basics...)
	c.section("Disk Nodes", all...)
	c.section("Running Nodes", running...)
	c.section("Versions", versionLines...)
	c.section("Maintenance status", fmt.Sprintf("Node: %s, status: %s", o.Node, maintenance))
	c.section("Alarms", alarms...)
	c.section("Network Partitions")
	c.section("Listeners", listenerLines("Node: "+o.Node+", interface", listenersOf(o.Listeners))...)
	c.section("Feature flags")
	return nil
}

// quorumRows returns the rows of quorum_status. All queues share one log.
func (c *call) quorumRows(node string, queue object) (rows [][]any, err error) {
	if members, _ := queue.at("members").([]any); len(members) <= 1 {
		return [][]any{{node, "leader", "voter", 0, 0, 0, 0, -1, 1, 0}}, nil
	}
	view, err := c.members()
	for _, n := range view.Nodes {
		state, membership := n.Role, "voter"
		if !n.Voter() {
			state, membership = cluster.Follower, "promotable"
		}
		row := []any{n.FullName(), "noproc", membership, "", "", "", "", "", "", ""}
		if l := n.Log; n.Reachable {
			row = append(row[:1], state, membership, int(l.Last), int(l.Last), int(l.Applied), int(l.Commit),
				int(l.Snapshot), int(view.Term), view.Version)
		}
		rows = append(rows, row)
	}
	return rows, err
}

func awaitNodes(c *call) error {
	n, err := strconv.Atoi(c.args[0])
	if err != nil || n < 1 {
		return c.badArguments("Bad argument: %s is not a number of nodes", c.args[0])
	}
	if n > 1 {
		if view, err := c.members(); err == nil && view.Nodes == nil {
			return failed(exitUnavailable, "this broker is a single node: %d will never be online", n)
		}
	}
	node, _ := c.nodeName() // it may not be running yet
	c.announce("Will wait for at least %d nodes to join the cluster of %s. Timeout: %s seconds.",
		n, cmp.Or(node, c.options["node"], "the broker"), cmp.Or(c.options["timeout"], "300"))
	if err := awaitStartup(c); err != nil || n == 1 {
		return err
	}
	return c.until(func() (bool, error) {
		view, err := c.members()
		_, running := view.Names()
		return len(running) >= n, err
	})
}

// quorum reports whether the node has no peers, and whether the others need it for a majority.
func (c *call) quorum() (single, critical bool, err error) {
	var result object
	if err = c.get(ops.CheckQuorumCritical.At(), &result); status(err) == 503 {
		return false, true, nil
	}
	return result.at("reason") != nil, false, err
}

func checkQuorumCritical(c *call) error {
	node, err := c.nodeName()
	if err != nil {
		return err
	}
	c.announce("Checking if node %s is critical for quorum of any queues/streams ...", node)
	switch single, critical, err := c.quorum(); {
	case err != nil:
		return err
	case single:
		const text = " seems to be the only one in a single node cluster, the check does not apply"
		return c.result("Node "+node+text, fields{"result": "ok", "message": "Target node" + text})
	case critical:
		return failed(exitUnavailable, "all durable queues would become unavailable if node %s is stopped", node)
	}
	return c.result("Node "+node+" reported no queues/streams with minimum quorum", passed)
}

func awaitQuorumPlusOne(c *call) error {
	const announcement = "Will wait for a quorum + 1 of nodes to be online for all quorum queues and streams for TIMEOUT seconds..."
	single, _, err := c.quorum()
	if err != nil {
		return err
	}
	if single {
		return fine(announcement, alone, nil)(c)
	}
	if err := fine(announcement, "", nil)(c); err != nil {
		return err
	}
	return c.until(func() (bool, error) {
		_, critical, err := c.quorum()
		return !critical, err
	})
}

// clusteredWith reports whether the broker is in a cluster that has the named member.
func (c *call) clusteredWith(node string) bool {
	view, _ := c.members()
	_, found := view.Find(node)
	return found
}

// fullName converts any name of a node to the one that the API reports.
func (c *call) fullName(node string) string {
	var view cluster.Cluster
	c.get(ops.GetCluster.At(), &view) // after an error, only the exact name matches
	if n, found := view.Find(node); found {
		return n.FullName()
	}
	return node
}
