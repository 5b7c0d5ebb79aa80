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
				Cause:   "Its state is " + s.State + ": " + s.Reason + ".",
				Action:  `Repair the endpoint or correct the definition. If the shovel is terminated, run "firemq ctl restart-shovel".`,
			})
		}
	}
}
