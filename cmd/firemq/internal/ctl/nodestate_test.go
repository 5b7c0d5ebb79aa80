package ctl

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/cluster/status"
)

func TestStateOfANodeThatCannotRunTheBroker(t *testing.T) {
	node := status.Node{Reachable: true, Error: "cannot run the broker: recovery failed"}
	if got, want := nodeState(node), "running, cannot run the broker: recovery failed"; !strings.HasPrefix(got, want) {
		t.Errorf("the state %q does not begin with %q", got, want)
	}
}
