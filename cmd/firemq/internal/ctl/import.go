package ctl

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// importVerb is "ctl import".
func (x *ctl) importVerb() *cobra.Command {
	var strict bool
	load := x.verb("import [FILE]", "Load definitions of FireMQ or RabbitMQ from a file, a directory or standard input", func(a []string) error {
		var p []byte
		var err error
		name := "standard input"
		if len(a) == 0 || a[0] == "-" {
			p, err = io.ReadAll(x.t.in)
		} else {
			name = a[0]
			p, err = jsonobject.ReadPath(name, os.ReadFile)
		}
		if e, ok := errors.AsType[*fs.PathError](err); ok {
			return fmt.Errorf("%s cannot be read: %w", name, e.Err)
		} else if err != nil {
			return err
		}
		if _, err := api.Document(p); err != nil {
			return fmt.Errorf("%s was not loaded: %w", name, err)
		}
		var in ops.Import
		if x.dryRun || strict {
			if err := x.checkImport(p, strict); err != nil {
				return fmt.Errorf("%s was not loaded: %w", name, err)
			}
			if x.dryRun {
				return nil
			}
			in.Strict = ops.Set(true)
		}
		_, header, err := x.perform(x.importCall(in, p))
		if apiclient.Status(err) == http.StatusBadRequest {
			return fmt.Errorf("%s was not loaded: %w", name, err)
		} else if err != nil {
			return err
		}
		return x.loaded(api.Warnings(header.Values(api.WarningHeader)), api.Warnings(header.Values(api.NoteHeader)))
	})
	x.destructive(load)
	load.Flag("dry-run").Usage = "print a compatibility report and the messages that would be removed or lost, and change nothing"
	load.Flags().BoolVar(&strict, "strict", false, "refuse definitions that contain anything unsupported")
	return load
}

func (x *ctl) importCall(in ops.Import, document []byte) ops.Call {
	call := ops.ImportDefinitions.With(in)
	if x.c.Flags().Changed("vhost") {
		call = ops.ImportVHostDefinitions.With(in, x.vhost)
	}
	call.Document = document
	return call
}

// checkImport asks the broker for a compatibility report, and prints it in a dry run.
func (x *ctl) checkImport(document []byte, strict bool) error {
	// The preview also has the report, but older brokers have only this route.
	call := ops.CheckDefinitions.At()
	if x.c.Flags().Changed("vhost") {
		call = ops.CheckVHostDefinitions.At(x.vhost)
	}
	call.Document = document
	p, err := x.call(call)
	if err != nil {
		return err
	}
	var report api.ImportReport
	if err := apiclient.Decode(p, &report); err != nil {
		return err
	}
	if x.dryRun {
		if err := x.previewImport(document, report); err != nil {
			return err
		}
	}
	if strict && len(report.Warnings) > 0 {
		return fmt.Errorf("--strict allows no warnings: %s", printable(strings.Join(report.Warnings, "; ")))
	}
	return nil
}

func (x *ctl) previewImport(document []byte, report api.ImportReport) error {
	var losses string
	var exceeded error
	preview, err := x.preview(x.importCall(ops.Import{}, document))
	switch {
	case errors.Is(err, errNoPreviews) && !x.guarded():
		fmt.Fprintln(x.t.err, "warning: lost messages were not computed, because this broker does not support previews")
	case err != nil:
		return err
	default:
		preview.Import = nil // its fields are at the top level of the output
		exceeded = x.checkMaxLost(preview)
		if len(preview.Effects) > 0 {
			losses = x.formatPreview(preview)
		}
	}
	if !x.asJSON {
		return errors.Join(x.raw(formatImportReport(report, losses)), exceeded)
	}
	return errors.Join(x.printJSON(struct {
		api.ImportReport
		*api.Preview
	}{report, preview}), exceeded)
}

func formatImportReport(report api.ImportReport, losses string) []byte {
	p := []byte("Supported objects:\n")
	for _, section := range slices.Sorted(maps.Keys(report.Objects)) {
		if n := report.Objects[section]; n > 0 {
			p = fmt.Appendf(p, "  %-18s %d\n", section, n)
		}
	}
	for _, text := range report.Warnings {
		p = fmt.Appendln(p, "warning:", printable(text))
	}
	for _, text := range report.Notes {
		p = fmt.Appendln(p, "note:", printable(text))
	}
	return fmt.Appendf(p, "%s%s Warnings: %d.", losses, nothingChanged, len(report.Warnings))
}
