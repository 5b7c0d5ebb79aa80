package mgmt

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// The runtime parameters that define links: shovels, federation upstreams and upstream sets.

// linkParameter returns the key of the parameter in the path.
func (r *request) linkParameter(component string) (p broker.Parameter, exists bool) {
	p = broker.Parameter{VHost: r.vars["vhost"], Component: component, Name: r.vars["name"]}
	return p, slices.ContainsFunc(r.parameters(component), func(o api.Parameter) bool { return o.Name == p.Name })
}

func (r *request) putLink(component string, value any) error {
	p, existed := r.linkParameter(component)
	p.Value = string(jsonobject.Encode(value))
	summary, err := definitions.CheckLink(p)
	if err != nil {
		return badRequestf("Validation failed\n\n%s\n", err)
	}
	if r.ownsLinks() {
		p.Owner = r.user.Name
	}
	if component == linkdef.ComponentUpstream && p.Owner != "" && (r.user.FromToken() || r.user.FromBackend()) {
		return badRequest("a federation link publishes as the user who set its upstream, and outlives your login; ask an administrator to set it")
	}
	for _, uri := range summary.URIs {
		err = r.checkLinkURI(uri)
		if err != nil {
			return err
		}
	}
	err = r.s.opt.Broker.PutParameter(p)
	if err != nil {
		return badRequest(err.Error())
	}
	r.s.opt.Shovels.Sync()
	return r.done(!existed)
}

func (r *request) checkLinkURI(uri *linkdef.URI) error {
	admin := r.user.HasTag(tagAdministrator)
	asOwner := uri.Local && !uri.HasLogin && r.ownsLinks()
	switch {
	case uri.ReadsFiles() && !admin:
		return notAuthorised("Only administrators may use the broker's files in a shovel or upstream URI")
	case asOwner && r.user.FromToken():
		return badRequest("a shovel outlives an access token; put a user and password in its local URI")
	case asOwner && r.user.FromBackend():
		return badRequest("a shovel outlives your login; put a user and password in its local URI")
	case uri.Local && admin && !r.s.opt.Broker.HasVHost(uri.VHost):
		return badRequestf("Validation failed\n\nvhost \"%s\" does not exist; create it or correct the URI\n", uri.VHost)
	case asOwner && !r.s.opens(r.user, uri.VHost):
		return badRequestf("Validation failed\n\nuser \"%s\" may not connect to vhost \"%s\"\n", r.user.Name, uri.VHost)
	}
	return nil
}

// deleteLink responds after the parameter's links have disconnected.
func (r *request) deleteLink(component string, absent ops.Code) error {
	p, exists := r.linkParameter(component)
	if !exists {
		return missing(absent)
	}
	r.review.AddParameterDeletion(r.s.opt.Broker, p)
	if e := r.review.Approve(); e != nil {
		return refusal(e)
	}
	err := r.s.opt.Broker.DeleteParameter(p)
	if err != nil {
		return badRequest(err.Error())
	}
	r.s.opt.Shovels.Sync()
	return r.done(false)
}
