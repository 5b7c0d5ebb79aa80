package mgmt

import (
	"slices"

	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// seesLinks reports whether the user may see shovels and federation links.
func (r *request) seesLinks() bool { return r.seesAll() || r.user.HasTag(tagPolicymaker) }

// shovelVHosts adds the empty vhost of static shovels if the request covers the whole broker.
func (r *request) shovelVHosts() []string {
	if _, scoped := r.vars["vhost"]; scoped || !r.seesAll() {
		return r.visible()
	}
	return append(r.visible(), "")
}

// shovels returns the status of the shovels that the user may see.
func (r *request) shovels() ([]api.Shovel, error) {
	if !r.seesLinks() {
		return nil, notAuthorised("Not monitor user")
	}
	r.s.opt.Shovels.Sync()
	visible := r.shovelVHosts()
	all := slices.DeleteFunc(r.s.opt.Shovels.Status(), func(s api.Shovel) bool { return !slices.Contains(visible, s.VHost) })
	for i := range all {
		all[i].Node = r.node()
	}
	return all, nil
}

func listShovels(r *request) error {
	all, err := r.shovels()
	if err != nil {
		return err
	}
	return plain(r, all)
}

func getShovel(r *request) error {
	all, err := r.shovels()
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(s api.Shovel) bool { return s.Name == r.vars["name"] }); i >= 0 {
		return r.ok(all[i])
	}
	return missing(ops.ShovelNotFound)
}

func deleteShovel(r *request) error {
	if all, ok := r.s.opt.Shovels.(passes); ok {
		deleted := all.DeletePass(r.vars["vhost"], r.vars["name"])
		if deleted {
			return r.done(false)
		}
	}
	return r.deleteLink(linkdef.ComponentShovel, ops.ShovelNotFound)
}

func restartShovel(r *request) error {
	if !r.s.opt.Shovels.Restart(r.vars["vhost"], r.vars["name"]) {
		return missing(ops.ShovelNotFound)
	}
	return r.done(false)
}
