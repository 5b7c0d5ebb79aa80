package main

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) acknowledgeLossesVerb() *cobra.Command {
	return x.verb("acknowledge-losses", "Clear the journal-damaged finding after dealing with the lost messages", func([]string) error {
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
}
