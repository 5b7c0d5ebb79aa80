package compat

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

var rewrite = flag.Bool("rewrite", false, "write the tables of docs/upgrading.md again")

func TestEachLevelRestoresASettingOnce(t *testing.T) {
	for _, level := range Levels {
		seen := map[string]bool{}
		for _, c := range must.Get(Restored(level))(t) {
			if seen[c.Flag] {
				t.Errorf("level %s has two values of --%s", level, c.Flag)
			}
			seen[c.Flag] = true
		}
	}
	for _, c := range Changes {
		if !slices.Contains(Levels, c.Last) || c.First != "" && !slices.Contains(Levels, c.First) {
			t.Errorf("--%s names a release without a level", c.Flag)
		}
	}
}

func TestDocs(t *testing.T) {
	const name = "../../../docs/upgrading.md"
	doc := string(must.Get(os.ReadFile(name))(t))
	want := doc
	for _, level := range Levels {
		want = replaceTable(t, want, "restored by "+level, table(level, false))
		want = replaceTable(t, want, "not restored by "+level, table(level, true))
	}
	switch {
	case doc == want:
	case *rewrite:
		must.Succeed(t, os.WriteFile(name, []byte(want), 0o644))
	default:
		t.Error("the tables are outdated; run go test ./server/internal/compat -rewrite")
	}
}

func replaceTable(t *testing.T, doc, title, table string) string {
	begin := "<!-- changes " + title + " -->\n"
	before, rest, found := strings.Cut(doc, begin)
	if !found && table == "" {
		return doc
	}
	_, after, closed := strings.Cut(rest, "<!-- end -->\n")
	if !closed {
		t.Fatalf("the marks of the table %q are missing", title)
	}
	return before + begin + "\n" + table + "\n<!-- end -->\n" + after
}

// table returns "" if it has no rows.
func table(level string, excluded bool) string {
	head := "| If you use | What changes | What to do |\n| --- | --- | --- |\n"
	if excluded {
		head = "| If you use | What changes | What to do | Risk of the setting |\n| --- | --- | --- | --- |\n"
	}
	var rows strings.Builder
	for _, c := range Changes {
		if c.Last != level || excluded != (c.Exclusion != "") {
			continue
		}
		setting := "`--" + strings.TrimSuffix(c.Flag+" "+c.Earlier, " true") + "`."
		remedy := "Set " + setting
		if c.Alternative != "" {
			remedy = c.Alternative + " Or set " + setting
		}
		fmt.Fprintf(&rows, "| %s | %s | %s |", c.Affects, c.Effect, remedy)
		if excluded {
			fmt.Fprintf(&rows, " %s |", c.Exclusion)
		}
		rows.WriteString("\n")
	}
	if rows.Len() == 0 {
		return ""
	}
	return head + rows.String()
}
