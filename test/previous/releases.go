package previous

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// release is an earlier release, and the terms on which the new binary may differ from it.
type release struct {
	commit, version string
	// env is what the new binary always gets. It is empty for the last release, whose users must not
	// need any setting.
	env []string
	// settings are the only ones that the release's list may name. A new setting is no excuse for a
	// changed default, so these do not grow.
	settings []string
	// keepsOversized is set if length limits do not apply to retained oversized messages, in the
	// release and in the new binary with env.
	keepsOversized bool
}

var releases = []release{
	// This release changed the default for closing connections, which broke the programs of all others.
	{commit: "8bd73288", version: "0.4.0", settings: []string{"FIREMQ_GUARD_CLOSING=true"}},
	// The level does not keep offsets, because running consumers could then skip messages.
	{
		commit: "c33d6978", version: "0.3.0", env: []string{"FIREMQ_COMPATIBILITY=0.3.0"},
		settings: []string{"FIREMQ_KEEP_OFFSETS=true"}, keepsOversized: true,
	},
}

// selected returns the release that FIREMQ_PREVIOUS names and its list, or skips the test. A commit
// without a row has no accepted differences.
func selected(t *testing.T) (release, list) {
	r := release{commit: os.Getenv("FIREMQ_PREVIOUS")}
	if r.commit == "" {
		t.Skip("FIREMQ_PREVIOUS is not set; run make test-previous")
	}
	if i := slices.IndexFunc(releases, func(known release) bool { return known.commit == r.commit }); i >= 0 {
		r = releases[i]
	}
	return r, must.Get(r.list())(t)
}

func (r release) list() (list, error) {
	text, err := os.ReadFile(filepath.Join(brokertest.Root(), "test", "previous", "testdata", r.commit+".txt"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return r.parse(string(text))
}

func (r release) parse(text string) (list, error) {
	entries, err := parseList(text)
	for _, setting := range entries.settings(nil) {
		if !slices.Contains(r.settings, setting) {
			return nil, fmt.Errorf("%s does not excuse a difference from release %s; make the new behaviour opt-in", setting, r.version)
		}
	}
	return entries, err
}

// binary returns the path of the release's binary.
func (r release) binary(t *testing.T) string {
	path := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if path == "" {
		t.Fatal("FIREMQ_PREVIOUS_BIN is not set; run make test-previous")
	}
	return path
}
