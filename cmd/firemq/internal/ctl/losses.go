package ctl

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) acknowledgeLossesVerb() *cobra.Command {
	c := x.verb("acknowledge-losses", "Accept the loss of messages on the disk or in the bucket", func([]string) error {
		body, err := x.call("DELETE", api.Path("losses"), nil)
		if err != nil {
			return err
		}
		var result struct{ Acknowledged int }
		if err := json.Unmarshal(body, &result); err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		if result.Acknowledged == 1 {
			return x.say("1 loss acknowledged")
		}
		return x.say("%d losses acknowledged", result.Acknowledged)
	})
	c.Long = `Acknowledge-losses clears the findings journal-damaged and offload-objects-lost.

Consumers that wait for a lost object of an offloaded segment then skip its messages, in all streams.
Run firemq ctl diagnose first to see these streams.`
	return c
}
