package mgmt

import (
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

func exportAll(r *request, input input[ops.ExportQuery]) error {
	return r.download(input, definitions.Export(r.s.opt.Broker, r.s.opt.Version, r.s.clusterName()))
}

func exportVHost(r *request, input input[ops.ExportQuery]) error {
	if r.known() != nil {
		return badRequest("vhost_not_found").as(ops.VHostNotFound)
	}
	return r.download(input, definitions.ExportVHost(r.s.opt.Broker, r.s.opt.Version, r.vars["vhost"]))
}

func (r *request) download(input input[ops.ExportQuery], d any) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	if name := in.Download; name != "" {
		name = strings.Map(func(c rune) rune {
			if c < ' ' || c == '"' || c == '\\' || c == 0x7f {
				return -1
			}
			return c
		}, name)
		r.Response.Header.Set("Content-Disposition", "attachment; filename="+name)
	}
	body := jsonview.Encode(nil, d, jsonview.ParseColumns(r.common.Columns))
	etag := fmt.Sprintf(`"%016x"`, xxhash.Sum64(body))
	r.Response.Header.Set("ETag", etag)
	if known := string(r.Request.Header.Peek("If-None-Match")); known == "*" || strings.Contains(known, etag) {
		r.SetStatusCode(fasthttp.StatusNotModified)
		return nil
	}
	return r.send(fasthttp.StatusOK, body)
}
