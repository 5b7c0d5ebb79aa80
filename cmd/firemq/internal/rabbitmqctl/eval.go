package rabbitmqctl

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

// expressions are the Erlang that scripts and client test suites give to eval. There is no Erlang here: what is
// known is carried out, all else is refused. The patterns have no spaces.
var expressions = []struct {
	pattern *regexp.Regexp
	run     func(c *call, node string, match []string) (term string, err error)
}{
	{regexp.MustCompile(`^node\(\)$`), func(_ *call, node string, _ []string) (string, error) { return quoted(node), nil }},
	{regexp.MustCompile(`^rabbit_nodes:reached_target_cluster_size\(\)$`), reachedTargetSize},
	{healthProbe, runHealthProbe},
	{regexp.MustCompile(`^rabbit:is_(?:running|booted|serving)\((?:node\(\))?\)$`), func(c *call, _ string, _ []string) (string, error) {
		ok, err := c.check(ops.CheckServing.At())
		return fmt.Sprint(ok), err
	}},
	{regexp.MustCompile(`^rabbit_alarm:set_alarm\(\{\{resource_limit,(memory|disk),node\(\)\},\[\]\}\)$`), forceAlarm(true)},
	{regexp.MustCompile(`^rabbit_alarm:clear_alarm\(\{resource_limit,(memory|disk),node\(\)\}\)$`), forceAlarm(false)},
	{regexp.MustCompile(`^nodes\(\)$`), runningPeers},
	{regexp.MustCompile(`^exit\(rabbit_misc:string_to_pid\("(<.+>)"\),kill\)$`), func(c *call, _ string, match []string) (string, error) {
		return "true", c.closeConnection(match[1], "killed")
	}},
}

func runningPeers(c *call, node string, _ []string) (string, error) {
	view, err := c.members()
	_, running := view.Names()
	var peers []string
	for _, name := range running {
		if name != node {
			peers = append(peers, quoted(name))
		}
	}
	return "[" + strings.Join(peers, ",") + "]", err
}

// quoted spells an atom.
func quoted(atom string) string {
	if regexp.MustCompile(`^[a-z][a-zA-Z0-9_@]*$`).MatchString(atom) {
		return atom
	}
	return "'" + atom + "'"
}

// forceAlarm raises an alarm, and comes back when the broker has it so, or lets the limits decide again.
func forceAlarm(on bool) func(c *call, node string, match []string) (string, error) {
	return func(c *call, node string, match []string) (string, error) {
		flag := map[string]string{"memory": "mem_alarm", "disk": "disk_free_alarm"}[match[1]]
		limits := map[string]ops.NodeLimits{"memory": {MemoryAlarm: &on}, "disk": {DiskAlarm: &on}}[match[1]]
		if err := c.do(ops.PutNodeLimits.With(limits, node)); err != nil {
			return "", err
		}
		return "ok", c.until(func() (bool, error) {
			var n object
			err := c.get(ops.GetNode.At(node), &n)
			raised, _ := n.at(flag).(bool)
			return raised || !on, err
		})
	}
}

func eval(c *call) error {
	if m := loginCheck.FindStringSubmatch(strings.Join(c.args, " ")); m != nil { // a password can have spaces
		return c.evaluate(checkLogin, m)
	}
	var text strings.Builder
	for _, a := range c.args {
		text.WriteString(strings.Join(strings.Fields(a), ""))
	}
	expression := strings.TrimSuffix(text.String(), ".")
	for i := range expressions {
		if m := expressions[i].pattern.FindStringSubmatch(expression); m != nil {
			return c.evaluate(expressions[i].run, m)
		}
	}
	return failed(exitUnavailable, "FireMQ has no Erlang runtime: eval supports only node(), nodes(), rabbit:is_running(), "+
		"rabbit:is_booted(), rabbit_nodes:reached_target_cluster_size(), Docker's sample health check, "+
		"rabbit_access_control:check_user_pass_login, "+
		"rabbit_alarm:set_alarm and clear_alarm for memory and disk, and exit(PID, kill) of a connection")
}

func (c *call) evaluate(run func(c *call, node string, match []string) (string, error), match []string) error {
	node, err := c.nodeName()
	if err != nil {
		return err
	}
	term, err := run(c, node, match)
	if err != nil {
		return err
	}
	f := fields{"result": "ok", "node": node}
	if term != "ok" {
		f["value"] = term
	}
	return c.result(term, f)
}
