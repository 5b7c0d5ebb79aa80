package mgmt

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

// shovels reports the shovels that cannot forward messages.
func (d *doctor) shovels(vhosts []string) {
	for _, s := range d.s.opt.Shovels.Status() {
		if s.Reason != "" && slices.Contains(vhosts, s.VHost) {
			d.find(api.Finding{
				Severity: api.Warning, Code: "shovel-failing", Kind: "shovel", VHost: s.VHost, Name: s.Name,
				Summary: "The shovel cannot forward messages.",
				Cause:   capital(strings.TrimSuffix(s.Reason, ".")) + ".",
				Action:  shovelAction(&s),
			})
		}
	}
}

func shovelAction(s *api.Shovel) string {
	switch {
	case s.State == "terminated" && s.Type == "static":
		return "Repair the endpoint or correct the configuration. The shovel does not retry, so then restart the broker."
	case s.State == "terminated":
		return `Repair the endpoint or correct the definition. The shovel does not retry, so then run "firemq ctl restart-shovel".`
	}
	return "Repair the endpoint or correct the definition. The shovel retries automatically."
}
