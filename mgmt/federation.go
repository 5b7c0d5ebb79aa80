package mgmt

import (
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// federationLinks returns the status of the federation links that the user may see.
func (r *request) federationLinks() ([]api.FederationLink, error) {
	if !r.seesLinks() {
		return nil, notAuthorised("Not monitor user")
	}
	r.s.opt.Shovels.Sync()
	visible := r.visible()
	return slices.DeleteFunc(r.s.opt.Shovels.FederationLinks(), func(l api.FederationLink) bool { return !slices.Contains(visible, l.VHost) }), nil
}

func listFederationLinks(onlyDown bool) handler {
	return func(r *request) error {
		links, err := r.federationLinks()
		if err != nil {
			return err
		}
		links = slices.DeleteFunc(links, func(l api.FederationLink) bool { return onlyDown && l.Status != "error" })
		w, err := r.rates()
		if err != nil {
			return err
		}
		w.RLock()
		defer w.RUnlock()
		channels := r.channelsOfLinks(links)
		for i := range links {
			l := &links[i]
			l.Node = r.node()
			if c, exists := channels[l.LocalConnection]; exists {
				l.LocalChannel = new(r.channel(w, new(c.View()), jsonview.AllParts))
			}
		}
		if r.common.Paginate {
			slices.SortStableFunc(links, func(a, b api.FederationLink) int { return linkRank(&a) - linkRank(&b) })
		}
		return pagedOnRequest(r, links, func(l *api.FederationLink) string { return l.Exchange + l.Queue },
			func(l *api.FederationLink) string { return l.Upstream }, linkState)
	}
}

// linkState is the state that the UI shows.
func linkState(l *api.FederationLink) string {
	if l.BlockedStatus == "blocked" {
		return l.BlockedStatus
	}
	return l.Status
}

// linkRank puts the links that need attention first.
func linkRank(l *api.FederationLink) int {
	return slices.Index([]string{"error", "blocked", "starting", "running"}, linkState(l))
}

// channelsOfLinks indexes the channels that the user may see by the name of their connection.
func (r *request) channelsOfLinks(links []api.FederationLink) map[string]broker.ChannelRef {
	if len(links) == 0 {
		return nil
	}
	channels := channelsOf(r.connections())
	byConnection := make(map[string]broker.ChannelRef, len(channels))
	for _, ch := range channels {
		byConnection[ch.Connection().Info().Name] = ch
	}
	return byConnection
}

// restartFederationLink ignores the node in the path, because every link runs on the leader.
func restartFederationLink(r *request) error {
	links, err := r.federationLinks()
	if err != nil {
		return err
	}
	id := r.vars["id"]
	if !slices.ContainsFunc(links, func(l api.FederationLink) bool { return l.ID == id }) {
		return missing(ops.FederationLinkNotFound)
	}
	restarted := r.s.opt.Shovels.RestartFederationLink(id)
	if !restarted {
		return missing(ops.FederationLinkNotFound)
	}
	return r.done(false)
}
