package ctl

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// ofComponent fixes the first name of a list of parameters.
func ofComponent(list ops.Locator, component string) ops.Locator {
	return func(vhost ...string) ops.Call { return list(append([]string{component}, vhost...)...) }
}

// linkNouns are ctl's names for the parameter components of federation.
var linkNouns = map[string]string{linkdef.ComponentUpstream: "upstream", linkdef.ComponentUpstreamSet: "upstream-set"}

func (x *ctl) federationVerbs() []*cobra.Command {
	upstream := x.verb("set-upstream NAME DEFINITION", "Create or replace a federation upstream from a JSON object, or from standard input for -",
		x.setLink(linkdef.ComponentUpstream, "upstream"))
	upstream.Example = `  firemq ctl set-upstream east '{"uri": "amqp://app:secret@east.example.com"}'`
	set := x.verb("set-upstream-set NAME DEFINITION", "Create or replace a set of upstreams from a JSON array, or from standard input for -",
		x.setLink(linkdef.ComponentUpstreamSet, "upstream-set"))
	set.Example = `  firemq ctl set-upstream-set regions '[{"upstream": "east"}, {"upstream": "west"}]'`
	remove := func(component string) func([]string) error {
		return func(a []string) error {
			return x.destroy(ops.DeleteParameter.At(component, x.vhost, a[0]), "%s %s deleted", linkNouns[component], printable(a[0]))
		}
	}
	return []*cobra.Command{
		upstream,
		x.destructive(x.verb("delete-upstream UPSTREAM", "Delete a federation upstream and stop its links", remove(linkdef.ComponentUpstream))),
		set,
		x.destructive(x.verb("delete-upstream-set UPSTREAM-SET", "Delete a set of upstreams and stop its links", remove(linkdef.ComponentUpstreamSet))),
		x.verb("restart-federation-link ID", "Reconnect a federation link", func(a []string) error { return x.restartFederationLink(a[0]) }),
	}
}

func (x *ctl) restartFederationLink(id string) error {
	var links []api.FederationLink
	if err := x.api().Read(ops.ListFederationLinks.At().Columns("id,vhost,node"), &links); err != nil {
		return err
	}
	i := slices.IndexFunc(links, func(l api.FederationLink) bool { return l.ID == id })
	if i < 0 {
		return fmt.Errorf("federation link %s not found: see firemq ctl list federation-links --all-vhosts", printable(id))
	}
	return x.change(ops.RestartFederationLink.At(links[i].VHost, id, links[i].Node), "federation link %s restarted", printable(id))
}

// hideUpstreamCredentials replaces the URIs in an upstream's row by their form in a link's status.
func hideUpstreamCredentials(row map[string]any) {
	value, ok := row["value"].(map[string]any)
	if !ok || row["component"] != linkdef.ComponentUpstream {
		return
	}
	upstream, err := linkdef.ParseUpstream(jsonobject.Encode(map[string]any{"uri": value["uri"]}), cell(row, "vhost"))
	if err != nil {
		value["uri"] = "(invalid)"
		return
	}
	var uris []any
	for _, uri := range upstream.URIs {
		uris = append(uris, uri.String())
	}
	value["uri"] = uris
}
