package ctl

import (
	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/ops"
)

func (x *ctl) acknowledgeLossesVerb() *cobra.Command {
	c := x.verb("acknowledge-losses", "Accept the loss of messages on the disk or in the bucket", func([]string) error {
		var result ops.Acknowledged
		if err := x.api().Read(ops.AcknowledgeLosses.At(), &result); err != nil {
			return err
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
