package rabbitmqctl

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

// healthProbe matches Docker's sample health check without its spaces. Copies of it rename the atoms
// and omit clauses.
var healthProbe = regexp.MustCompile(strings.ReplaceAll(
	`^\{true,ATOM\}=\{rabbit:is_booted\(node\(\)\),ATOM\},`+
		`(?:\{\[\],ATOM\}=\{rabbit:alarms\(\),ATOM\},)?`+
		// A comparison cannot fail, and the probe discards its result.
		`(?:\[\]/=rabbit_networking:active_listeners\(\),)?`+
		`ATOM$`, "ATOM", `([a-z]\w*)`))

func runHealthProbe(c *call, _ string, match []string) (string, error) {
	wantBooted, gotBooted, wantAlarms, gotAlarms, result := match[1], match[2], match[3], match[4], match[5]
	booted, err := c.check(ops.CheckServing.At())
	if err != nil {
		return "", err
	}
	if !booted || wantBooted != gotBooted {
		return "", failed(exitUnavailable, "{:badmatch, {%t, :%s}}", booted, gotBooted)
	}
	if wantAlarms == "" {
		return result, nil
	}
	_, n, err := c.node()
	if err != nil {
		return "", err
	}
	if alarms := n.alarms(); alarms != nil || wantAlarms != gotAlarms {
		return "", failed(exitUnavailable, "{:badmatch, {%q, :%s}}", alarms, gotAlarms)
	}
	return result, nil
}

// reachedTargetSize is the legacy startup probe of RabbitMQ's cluster operator.
func reachedTargetSize(c *call, _ string, _ []string) (string, error) {
	reached, err := c.check(ops.CheckClusterSize.At())
	return fmt.Sprint(reached), err
}
