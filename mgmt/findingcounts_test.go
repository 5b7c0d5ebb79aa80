package mgmt

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

// FireMQCriticalFinding fires for the findings of examine, and links to one table of the manual.
func TestCriticalFindingsHaveAnAlertAndAFix(t *testing.T) {
	page := string(must.Get(os.ReadFile("../docs/troubleshooting.md"))(t))
	_, table, _ := strings.Cut(page, "\n## Critical findings\n")
	table, _, _ = strings.Cut(table, "\n## ")
	counted := literalsReachedFrom(t, "examine")
	for code, severity := range Findings() {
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
func literalsReachedFrom(t *testing.T, root string) (literals []string) {
	unvisited := map[string]*ast.FuncDecl{}
	for _, name := range must.Get(filepath.Glob("report*.go"))(t) {
		for _, d := range must.Get(parser.ParseFile(token.NewFileSet(), name, nil, 0))(t).Decls {
			if f, ok := d.(*ast.FuncDecl); ok && !strings.HasSuffix(name, "_test.go") {
				unvisited[f.Name.Name] = f
			}
		}
	}
	delete(unvisited, "kafkaGrants") // it runs only for administrators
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

func TestScrapesDoNotWaitForASlowReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, results := newFindingCounter(), make(chan []metrics.FindingCount, 1)
		go c.run(t.Context().Done(), func() []metrics.FindingCount { return <-results })
		expect := func(when string, want int) {
			t.Helper()
			synctest.Wait()
			if got := len(c.counts()); got != want {
				t.Errorf("%s: %d counts, want %d", when, got, want)
			}
		}
		results <- make([]metrics.FindingCount, 1)
		expect("after a quick report", 1)
		expect("when a slow report starts", 1)
		expect("while it runs", 1)
		results <- make([]metrics.FindingCount, 2)
		results <- make([]metrics.FindingCount, 3)
		expect("during the rest", 2)
		time.Sleep(maxCountRest)
		expect("after the rest", 3)
	})
}
