package main

import (
	"encoding/json"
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

	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/mgmt/api"
)

// importVerb is "ctl import". definitions returns the API path for the selected vhost.
func (x *ctl) importVerb(definitions func() string) *cobra.Command {
	var dryRun, strict bool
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
		path := definitions()
		if dryRun || strict {
			if err := x.checkImport(strings.Replace(path, "definitions", "check-definitions", 1), p, dryRun, strict); err != nil {
				return fmt.Errorf("%s was not loaded: %w", name, err)
			}
			if dryRun {
				return nil
			}
			path += "?strict=true"
		}
		_, header, err := x.exchange("POST", path, p)
		if no, ok := errors.AsType[*refusal](err); ok && no.status == http.StatusBadRequest {
			return fmt.Errorf("%s was not loaded: %w", name, err)
		} else if err != nil {
			return err
		}
		return x.loaded(api.Warnings(header.Values(api.WarningHeader)), api.Warnings(header.Values(api.NoteHeader)))
	})
	load.Flags().BoolVar(&dryRun, "dry-run", false, "print a compatibility report and change nothing")
	load.Flags().BoolVar(&strict, "strict", false, "refuse definitions that contain anything unsupported")
	return load
}

// checkImport asks the broker for a compatibility report and prints it if show is set.
func (x *ctl) checkImport(path string, document []byte, show, strict bool) error {
	p, _, err := x.exchange("POST", path, document)
	if err != nil {
		return err
	}
	var report api.ImportReport
	if err := json.Unmarshal(p, &report); err != nil {
		return err
	}
	if show {
		if !x.asJSON {
			p = formatImportReport(report)
		}
		if err := x.raw(p); err != nil {
			return err
		}
	}
	if strict && len(report.Warnings) > 0 {
		return fmt.Errorf("--strict allows no warnings: %s", printable(strings.Join(report.Warnings, "; ")))
	}
	return nil
}

func formatImportReport(report api.ImportReport) []byte {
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
	return fmt.Appendf(p, "Dry run: nothing was changed. Warnings: %d.", len(report.Warnings))
}
