package tidy

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// versionLines are the places that repeat the version of server/version.go.
var versionLines = map[string]string{
	"CHANGELOG.md":                         "\n## %s\n",
	"deploy/helm/Chart.yaml":               "\nversion: %s\nappVersion: %[1]s\n",
	"deploy/homebrew/firemq.rb":            `tag: "v%s"`,
	"docs/upgrading.md":                    "\n| %s |",
	"sdk/c/Cargo.toml":                     "\nversion = %q",
	"sdk/dart/pubspec.yaml":                "\nversion: %s\n",
	"sdk/go/client.go":                     "const Version = %q",
	"sdk/python/pyproject.toml":            "\nversion = %q",
	"sdk/python/src/firemq/_connection.py": "\nVERSION = %q",
	"sdk/ruby/lib/firemq/version.rb":       "VERSION = '%s'",
	"sdk/rust/Cargo.toml":                  "\nversion = %q",
	"sdk/ts/README.md":                     "firemq-client-%s.tgz",
	"sdk/ts/package.json":                  `"version": %q`,
	"sdk/ts/src/version.ts":                "version = %q",
}

func TestAllPackagesHaveOneVersion(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile("../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	version := regexp.MustCompile(`Version = "(.+)"`).FindStringSubmatch(read("server/version.go"))[1]
	for path, format := range versionLines {
		if want := fmt.Sprintf(format, version); !strings.Contains(read(path), want) {
			t.Errorf("%s must contain %q", path, want)
		}
	}
}
