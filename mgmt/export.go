package mgmt

import (
	"strings"

	"github.com/firemq/firemq/broker/definitions"
)

func exportAll(r *request) error {
	return r.download(definitions.Export(r.s.opt.Broker, r.s.opt.Version, r.s.clusterName()))
}

func exportVHost(r *request) error {
	if r.known() != nil {
		return badRequest("vhost_not_found")
	}
	return r.download(definitions.ExportVHost(r.s.opt.Broker, r.s.opt.Version, r.vars["vhost"]))
}

func (r *request) download(d any) error {
	if name := r.query("download"); name != "" {
		name = strings.Map(func(c rune) rune {
			if c < ' ' || c == '"' || c == '\\' || c == 0x7f {
				return -1
			}
			return c
		}, name)
		r.Response.Header.Set("Content-Disposition", "attachment; filename="+name)
	}
	return r.ok(d)
}
