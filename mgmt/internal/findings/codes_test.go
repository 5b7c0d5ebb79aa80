package findings

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/findings/findingstest"
)

// TestFindingsAreListed: the table in spec/monitoring.md has the codes that there are, with their severities.
func TestFindingsAreListed(t *testing.T) {
	page, err := os.ReadFile("../../../spec/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| Code | Severity | Meaning |")
	table, _, _ = strings.Cut(table, "\n\n")
	told := map[string]string{}
	for line := range strings.Lines(table) {
		cells := strings.Split(line, "|")
		if len(cells) != 5 || strings.HasPrefix(cells[1], "-") {
			continue
		}
		codes, severities := strings.Split(cells[1], ","), strings.Split(cells[2], ",")
		for i, code := range codes {
			told[strings.TrimSpace(code)] = strings.TrimSpace(severities[min(i, len(severities)-1)])
		}
	}
	made := map[string]string{}
	isCode := regexp.MustCompile(`^"[a-z]+(-[a-z]+)+"$`)
	for _, literal := range literalsReachedFrom(t, "Report") {
		if code := strings.Trim(literal, `"`); isCode.MatchString(literal) {
			made[code] = severities[code]
		}
	}
	delete(made, "too-large")           // a queue
	delete(made, "federation-upstream") // a policy key
	if !maps.Equal(made, severities) {
		t.Errorf("the rules have the codes %v, and the table has %v", made, severities)
	}
	want := findingstest.Findings()
	for code := range want {
		if told[code] != want[code] || made[code] != want[code] {
			t.Errorf("%s is %q in the docs and %q in the code, want %q", code, told[code], made[code], want[code])
		}
	}
	if len(told) != len(want) || len(made) != len(want) {
		t.Errorf("%d in the docs, %d in the code, %d tested: %v, %v", len(told), len(made), len(want), told, made)
	}
}

// FireMQCriticalFinding fires for the findings of examine, and links to one table of the manual.
func TestCriticalFindingsHaveAnAlertAndAFix(t *testing.T) {
	page := string(must.Get(os.ReadFile("../../../docs/troubleshooting.md"))(t))
	_, table, _ := strings.Cut(page, "\n## Critical findings\n")
	table, _, _ = strings.Cut(table, "\n## ")
	// kafkaGrants runs only for administrators. Report is also the name of a type.
	counted := literalsReachedFrom(t, "examine", "kafkaGrants", "Report")
	for code, severity := range severities {
		if severity != api.Critical {
			continue
		}
		if !slices.Contains(counted, `"`+code+`"`) {
			t.Errorf("%s has no alert, because doctor.examine does not report it", code)
		}
		prefix, _, _ := strings.Cut(code, "-")
		if !strings.Contains(table, "`"+code+"`") && !strings.Contains(table, "`"+prefix+"-*`") {
			t.Errorf("the critical findings in docs/troubleshooting.md lack %s", code)
		}
	}
	if slices.Contains(counted, `"shovel-failing"`) {
		t.Error("the search reaches a finding that needs a request")
	}
}

// literalsReachedFrom follows calls by name through the report's files.
func literalsReachedFrom(t *testing.T, root string, except ...string) (literals []string) {
	unvisited := map[string]*ast.FuncDecl{}
	for _, name := range must.Get(filepath.Glob("*.go"))(t) {
		for _, d := range must.Get(parser.ParseFile(token.NewFileSet(), name, nil, 0))(t).Decls {
			if f, ok := d.(*ast.FuncDecl); ok && !strings.HasSuffix(name, "_test.go") {
				unvisited[f.Name.Name] = f
			}
		}
	}
	for _, name := range except {
		delete(unvisited, name)
	}
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			literals = append(literals, n.Value)
		case *ast.Ident:
			if f := unvisited[n.Name]; f != nil {
				delete(unvisited, n.Name)
				ast.Inspect(f.Body, visit)
			}
		}
		return true
	}
	visit(ast.NewIdent(root))
	return literals
}
