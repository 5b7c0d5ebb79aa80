package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
)

// commit can be set with -ldflags "-X main.commit=..." for a build outside a Git checkout.
var commit = "unknown"

// versionText keeps the version alone on the first line, which scripts parse.
func versionText() string {
	revision, modified := commit, ""
	if info, ok := debug.ReadBuildInfo(); ok {
		if info.Main.Sum != "" { // go install: the module version is a tag or ends in the commit
			revision = info.Main.Version
		}
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				revision = s.Value
			case s.Key == "vcs.modified" && s.Value == "true":
				modified = " (modified)"
			}
		}
	}
	return fmt.Sprintf("FireMQ %s\ncommit %s%s\n%s %s/%s\n",
		server.Version, revision, modified, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

func newVersion(t terminal) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, commit and Go version",
		Args:  noArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprint(t.out, versionText())
			return err
		},
	}
}

// addVersionFlag replaces cobra's own flag, which needs text/template for another text. That package
// makes the linker keep every exported method of the binary.
func addVersionFlag(root *cobra.Command, t terminal) {
	show := root.Flags().BoolP("version", "v", false, "version for firemq")
	serve := root.RunE
	root.RunE = func(c *cobra.Command, args []string) error {
		if !*show {
			return serve(c, args)
		}
		_, err := fmt.Fprint(t.out, versionText())
		return err
	}
}
