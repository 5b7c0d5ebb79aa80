package mgmt

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

func importAll(r *request, input input[ops.Import]) error { return r.importInto(input, "") }

func importVHost(r *request, input input[ops.Import]) error {
	if r.known() != nil {
		return errVHostMissing
	}
	return r.importInto(input, r.vars["vhost"])
}

func (r *request) importInto(input input[ops.Import], vhost string) error {
	if err := r.requireNoDeniedTopics("import definitions"); err != nil {
		return err
	}
	p := r.PostBody()
	if kind := string(r.Request.Header.ContentType()); strings.HasPrefix(kind, "multipart/form-data") {
		var err error
		if p, err = uploaded(kind, p); err != nil {
			return badRequest("failed_to_parse_json").as(ops.InvalidJSON)
		}
	} else if k := r.Request.Header.ContentType(); len(k) > 0 && !jsonBody(r) && !bytes.HasPrefix(k, []byte("application/x-www-form-urlencoded")) {
		return &failure{code: ops.UnsupportedMediaType, status: 415}
	}
	// A dry run has its own path because an older broker would ignore a parameter and import.
	o := definitions.ImportOptions{VHost: vhost, DryRun: strings.HasPrefix(r.path, "/check-definitions"), Review: r.review, User: r.user.Name}
	in, err := input.decode()
	if err != nil {
		return err
	}
	o.Strict, err = strconv.ParseBool(in.Strict.Text())
	if err != nil {
		return badRequest("strict must be true or false")
	}
	report, err := definitions.Import(r.s.opt.Broker, p, o)
	if r.review != nil && r.review.Stopped {
		r.preview.Import = &report
		return err
	}
	r.auditDetails = []any{"objects", auditText(report.Objects)}
	if o.DryRun && err == nil {
		return r.ok(report)
	}
	if e, ok := errors.AsType[definitions.SyntaxError](err); ok {
		r.warn(api.WarningHeader, []string{e.Error()}) // where RabbitMQ says no more than this
		return badRequest("failed_to_parse_json").as(ops.InvalidJSON)
	}
	for _, w := range slices.Concat(report.Warnings, report.Notes) {
		r.s.opt.Log.Warn("definitions: " + w)
	}
	r.warn(api.WarningHeader, report.Warnings)
	r.warn(api.NoteHeader, report.Notes)
	if err != nil {
		return badRequest(err.Error())
	}
	return r.done(false)
}

// Bounds of the warnings in an answer: those of the clients of HTTP that know the least.
const (
	maxWarnings     = 40
	maxWarningBytes = 4096
)

// warn shows warnings to who asked, in headers that RabbitMQ does not have: each a Go string literal in ASCII.
func (r *request) warn(header string, warnings []string) {
	bytes := 0
	for i, w := range warnings {
		text := strconv.QuoteToASCII(w)
		if bytes += len(text); i >= maxWarnings || bytes > maxWarningBytes {
			r.Response.Header.Add(header, strconv.QuoteToASCII(fmt.Sprintf("and %d more: see the broker's log", len(warnings)-i)))
			return
		}
		r.Response.Header.Add(header, text)
	}
}

// uploaded is the part "file" of a form, as browsers send it.
func uploaded(kind string, form []byte) ([]byte, error) {
	_, params, err := mime.ParseMediaType(kind)
	if err != nil {
		return nil, err
	}
	for parts := multipart.NewReader(bytes.NewReader(form), params["boundary"]); ; {
		part, err := parts.NextRawPart()
		if err != nil {
			return nil, err
		}
		if part.FormName() == "file" {
			return io.ReadAll(part)
		}
	}
}

// Import loads a definitions document; see definitions.Import.
func Import(b *broker.Broker, document []byte, vhost string) (warnings []string, err error) {
	report, err := definitions.Import(b, document, definitions.ImportOptions{VHost: vhost})
	return slices.Concat(report.Warnings, report.Notes), err
}
