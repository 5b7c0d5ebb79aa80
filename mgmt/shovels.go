package mgmt

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/shovel"
	"github.com/firemq/firemq/mgmt/api"
)

// shovels returns the status of the shovels that the user may see.
func (r *request) shovels() ([]api.Shovel, error) {
	if !r.seesAll() && !r.user.HasTag(tagPolicymaker) {
		return nil, notAuthorised("Not monitor user")
	}
	r.s.opt.Shovels.Sync()
	visible := r.visible()
	all := slices.DeleteFunc(r.s.opt.Shovels.Status(), func(s api.Shovel) bool { return !slices.Contains(visible, s.VHost) })
	for i := range all {
		all[i].Node = r.s.opt.Node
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
	return missing
}

// shovelParameter returns the key of the shovel in the path.
func (r *request) shovelParameter() (p broker.Parameter, exists bool) {
	p = broker.Parameter{VHost: r.vars["vhost"], Component: shovel.Component, Name: r.vars["name"]}
	return p, slices.ContainsFunc(r.parameters(p.Component), func(o api.Parameter) bool { return o.Name == p.Name })
}

func (r *request) putShovel(value map[string]any) error {
	p, existed := r.shovelParameter()
	p.Value = string(jsonobject.Encode(value))
	config, err := definitions.ParseShovel(p)
	if err != nil {
		return badRequestf("Validation failed\n\n%s\n", err)
	}
	admin := r.user.HasTag(tagAdministrator)
	if !admin {
		p.Owner = r.user.Name
	}
	for _, uri := range config.URIs() {
		asOwner := uri.Local && !uri.HasLogin && !admin
		switch {
		case uri.ReadsFiles() && !admin:
			return notAuthorised("Only administrators may use the broker's files in a shovel URI")
		case asOwner && r.user.FromToken():
			return badRequest("a shovel outlives an access token; put a user and password in its local URI")
		case asOwner && r.user.FromBackend():
			return badRequest("a shovel outlives your login; put a user and password in its local URI")
		case uri.Local && admin && !r.s.opt.Broker.HasVHost(uri.VHost):
			return badRequestf("Validation failed\n\nvhost \"%s\" does not exist; create it or correct the URI\n", uri.VHost)
		case asOwner && !r.s.opens(r.user, uri.VHost):
			return badRequestf("Validation failed\n\nuser \"%s\" may not connect to vhost \"%s\"\n", r.user.Name, uri.VHost)
		}
	}
	if err := r.s.opt.Broker.PutParameter(p); err != nil {
		return badRequest(err.Error())
	}
	r.s.opt.Shovels.Sync()
	return r.done(!existed)
}

// deleteShovel responds after the shovel has disconnected.
func deleteShovel(r *request) error {
	p, exists := r.shovelParameter()
	if !exists {
		return missing
	}
	if err := r.s.opt.Broker.DeleteParameter(p); err != nil {
		return badRequest(err.Error())
	}
	r.s.opt.Shovels.Sync()
	return r.done(false)
}

func restartShovel(r *request) error {
	if !r.s.opt.Shovels.Restart(r.vars["vhost"], r.vars["name"]) {
		return missing
	}
	return r.done(false)
}
