package status

import (
	"strings"
	"testing"
)

func TestCompleteNames(t *testing.T) {
	// The nodes a, b and c report these names. "-" is no name, and "?" is no report.
	for reported, want := range map[string]string{
		"- - ?":                      "firemq@a firemq@b firemq@c",
		"hare@x - ?":                 "hare@x firemq@b rabbit@c",
		"- hare@x ?":                 "firemq@a hare@x firemq@c",
		"hare@a.svc ? ?":             "hare@a.svc hare@b.svc hare@c.svc",
		"hare@ab ? ?":                "hare@ab rabbit@b rabbit@c",
		"rabbit@x rabbit@x hare@x":   "rabbit@a rabbit@b hare@x",
		"rabbit@x rabbit@x rabbit@a": "rabbit@a rabbit@b rabbit@c",
		"firemq@b - -":               "rabbit@a firemq@b firemq@c",
	} {
		c := Cluster{Self: "a"}
		for i, name := range strings.Fields(reported) {
			n := Node{Name: "abc"[i : i+1]}
			if name != "?" {
				n.Version, n.RabbitMQName = "1", strings.TrimPrefix(name, "-")
			}
			c.Nodes = append(c.Nodes, n)
		}
		c.CompleteNames()
		if all, _ := c.Names(); strings.Join(all, " ") != want {
			t.Errorf("%s: got %s, want %s", reported, all, want)
		}
		for _, n := range c.Nodes {
			for _, name := range []string{n.FullName(), NodePrefix + n.Name} {
				if found, _ := c.Find(name); found.Name != n.Name {
					t.Errorf("%s: %s selects %q", reported, name, found.Name)
				}
			}
		}
	}
}
