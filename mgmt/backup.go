package mgmt

import (
	"io"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/httpd"
)

// postBackup streams an archive. It is a POST so that it is audited and cannot be started by a link.
func postBackup(r *request, input input[ops.BackupQuery]) error {
	if err := r.requireNoDeniedTopics("download a backup"); err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	var archive io.ReadCloser
	var size int64
	switch o := &r.s.opt; {
	case o.Archive != nil:
		archive, size, err = o.Archive(r.s.ctx, o.Broker, in.LocalOnly)
	case o.Backup != nil:
		archive, size, err = o.Backup(o.Broker)
	default:
		return badRequest("this broker stores no messages on disk; export its definitions instead")
	}
	if err != nil {
		return r.unavailable("cannot start the backup: " + err.Error())
	}
	r.Request.Header.Del(fasthttp.HeaderAcceptEncoding) // compression would take CPU from the broker
	r.SetContentType("application/x-tar")
	r.Response.Header.Set(api.BackupSizeHeader, strconv.FormatInt(size, 10))
	httpd.Stream(r.RequestCtx, archive, -1)
	return nil
}
