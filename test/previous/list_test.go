package previous

import (
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const (
	restored  = "== a\nin: programs compat/go.TestA\nsetting: FIREMQ_A=old\n"
	corrected = "# comment\n== b\nin: programs\ncorrects: A wrong count.\nmatch: ^count\n"
)

func TestListFiles(t *testing.T) {
	for _, r := range releases {
		if _, err := r.list(); err != nil {
			t.Errorf("%s: %v", r.commit, err)
		}
	}
	if files := must.Get(filepath.Glob("testdata/*.txt"))(t); len(files) != len(releases) {
		t.Errorf("got the lists %v, want one for each release", files)
	}
}

func TestASettingExcusesNoDifference(t *testing.T) {
	for _, r := range releases {
		if _, err := r.parse(restored); err == nil || !strings.Contains(err.Error(), "opt-in") {
			t.Errorf("%s: got %v, want a refusal", r.commit, err)
		}
		must.Get(r.parse(corrected))(t)
	}
}

func TestListErrors(t *testing.T) {
	for text, want := range map[string]string{
		"in: programs":                     "line 1: an entry must start",
		"== a\nin: program":                "line 2: invalid place",
		"== a\nsetting: --a=old":           "invalid setting",
		"== a\nmatch: (":                   "missing closing )",
		"== a\nmatch: .*":                  "too wide",
		"== a\nsetting: FIREMQ_A=old":      "needs",
		"== a\nin: scripts\nmatch: x":      "needs",
		"== a\nin: scripts\ncorrects: x":   "needs",
		restored + "corrects: x\nmatch: x": "needs",
		corrected + "endless: x":           "needs",
		corrected + "match: x":             "duplicate key",
	} {
		if _, err := parseList(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestListCheck(t *testing.T) {
	run := func(env []string) iter.Seq2[uint64, *Difference] {
		return func(yield func(uint64, *Difference) bool) {
			more := yield(1, &Difference{Text: "count"})
			if more && !slices.Contains(env, "FIREMQ_A=old") {
				yield(2, &Difference{Text: "order"})
			}
		}
	}
	for _, c := range []struct{ name, old, new, want string }{
		{"complete list", "", "", ""},
		{"other place", "programs", "scripts", "count, order"},
		{"setting without effect", "=old", "=new", "order, stale a"},
		{"endless tests must pass too", "=old", "=new\nendless: x", "order"},
		{"correction without match", "^count", "size", "count, stale b"},
		{"needless setting", "# comment", "== c\nin: programs\nsetting: FIREMQ_C=1", "stale c"},
	} {
		entries := must.Get(parseList(strings.ReplaceAll(restored+corrected, c.old, c.new)))(t)
		var got []string
		stale := entries.in("programs").check(run, true, func(d *Difference) { got = append(got, d.Text) })
		for _, e := range stale {
			got = append(got, "stale "+e.Title)
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func FuzzList(f *testing.F) {
	f.Add(restored + corrected)
	f.Fuzz(func(t *testing.T, text string) {
		entries, _ := parseList(text)
		for _, e := range entries {
			if len(e.In) == 0 || (len(e.Settings) == 0) == (e.Match == nil) {
				t.Errorf("accepted the invalid entry %+v", e)
			}
		}
	})
}
