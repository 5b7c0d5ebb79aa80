package mgmt

import (
	"slices"

	"github.com/firemq/firemq/mgmt/api"
)

// shovels reports the shovels that cannot forward messages.
func (d *doctor) shovels(vhosts []string) {
	for _, s := range d.s.opt.Shovels.Status() {
		if s.Reason != "" && slices.Contains(vhosts, s.VHost) {
			d.find(api.Finding{
				Severity: api.Warning, Code: "shovel-failing", Kind: "shovel", VHost: s.VHost, Name: s.Name,
				Summary: "The shovel cannot forward messages.",
				Cause:   capital(s.Reason) + ".",
				Action:  shovelAction(s.State),
			})
		}
	}
}

func shovelAction(state string) string {
	if state == "terminated" {
		return `Repair the endpoint or correct the definition. The shovel does not retry, so then run "firemq ctl restart-shovel".`
	}
	return "Repair the endpoint or correct the definition. The shovel retries automatically."
}
