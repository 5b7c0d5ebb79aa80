package mgmt

import (
	"slices"

	"github.com/firemq/firemq/mgmt/api"
)

func listFederationLinks(r *request) error {
	if !r.seesAll() && !r.user.HasTag(tagPolicymaker) {
		return notAuthorised("Not monitor user")
	}
	r.s.opt.Shovels.Sync()
	visible := r.visible()
	all := slices.DeleteFunc(r.s.opt.Shovels.FederationLinks(), func(l api.FederationLink) bool { return !slices.Contains(visible, l.VHost) })
	for i := range all {
		all[i].Node = r.s.opt.Node
	}
	return plain(r, all)
}
