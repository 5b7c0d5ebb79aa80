package findings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

// shovels reports the shovels that cannot forward messages.
func (d *doctor) shovels(links Links, vhosts []string) {
	for _, s := range links.Status() {
		if !slices.Contains(vhosts, s.VHost) {
			continue
		}
		if s.RefusedMessage != nil {
			d.refusedMessage(s.RefusedMessage, api.Finding{
				Code: "shovel-message-refused", Kind: "shovel", VHost: s.VHost, Name: s.Name,
				Summary: "The shovel is blocked at one message.",
			})
		}
		if s.Reason != "" {
			action, fixes := shovelAction(&s)
			d.find(api.Finding{
				Code: "shovel-failing", Kind: "shovel", VHost: s.VHost, Name: s.Name,
				Summary: "The shovel cannot forward messages.",
				Cause:   capital(strings.TrimSuffix(s.Reason, ".")) + ".",
				Action:  action,
			}, fixes...)
		}
	}
}

// refusedMessage completes the finding about the message that blocks a link.
func (d *doctor) refusedMessage(m *api.RefusedMessage, f api.Finding) {
	f.Cause = fmt.Sprintf("The destination has repeatedly refused a message of %s.", count(m.Size, "byte", "bytes"))
	f.Action = "If the destination is only full or lacks a binding, correct that, and the link continues. " +
		`If it will never accept this message, run "%s". %s`
	effect := "The source dead-letters the message."
	if m.DiscardWarning != "" {
		effect = "This needs --discard: " + m.DiscardWarning + "."
	}
	d.find(f, setAside.of(m.ID), effect)
}

func shovelAction(s *api.Shovel) (action string, fixes []any) {
	switch {
	case s.State == "terminated" && s.Type == "static":
		return "Repair the endpoint or correct the configuration. The shovel does not retry, so then restart the broker.", nil
	case s.State == "terminated":
		return `Repair the endpoint or correct the definition. The shovel does not retry, so then run "%s".`,
			[]any{restartShovel.in(s.VHost, s.Name)}
	case strings.Contains(s.Reason, "has reached its limit"): // the destination can be another broker
		return "Consume messages in the destination's vhost, or raise its limit. The shovel then continues.", nil
	}
	return "Repair the endpoint or correct the definition. The shovel retries automatically.", nil
}
