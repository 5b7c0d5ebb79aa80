package tidy

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const module = "github.com/firemq/firemq"

// source is one file of the repository.
type source struct {
	path string // from the repository's top, with slashes
	text []byte

	// Of a Go file, else nil.
	ast  *ast.File
	fset *token.FileSet
}

func (s *source) dir() string {
	if d := path.Dir(s.path); d != "." {
		return d
	}
	return "" // the root package
}

func (s *source) isTest() bool { return strings.HasSuffix(s.path, "_test.go") }

// report takes one finding; node is nil when it is about the file as a whole.
type report func(s *source, node ast.Node, format string, args ...any)

// rule is one check of all files together.
type rule struct {
	name  string
	check func(files []*source, found report)
}

// onGo makes a rule's check of one that looks at one Go file.
func onGo(check func(s *source, found report)) func([]*source, report) {
	return func(files []*source, found report) {
		for _, s := range files {
			if s.ast != nil {
				check(s, found)
			}
		}
	}
}

var rules = []rule{
	{"imports go down", onGo(importsGoDown)},
	{"modules have homes", onGo(modulesHaveHomes)},
	{"banned imports", onGo(bannedImports)},
	{"only the store uses the journal", onGo(onlyStoreUsesJournal)},
	{"banned calls", onGo(bannedCalls)},
	{"tests do not sleep", onGo(testsDoNotSleep)},
	{"tests are seeded", onGo(testsAreSeeded)},
	{"panics are bugs", onGo(panicsAreBugs)},
	{"package names", onGo(packageNames)},
	{"package comments", packageComments},
	{"generated files", onGo(generatedFiles)},
	{"nothing of this machine", nothingOfThisMachine},
	{"links lead somewhere", linksLeadSomewhere},
	{"one spelling", oneSpelling},
	{"tests leave nothing behind", testsLeaveNothing},
}

func imported(s *source, each func(path string, node ast.Node)) {
	for _, spec := range s.ast.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			panic("BUG: the parser let an import path through that is no string")
		}
		each(p, spec)
	}
}

func bannedImports(s *source, found report) {
	imported(s, func(p string, node ast.Node) {
		switch p {
		case "log":
			if !strings.HasPrefix(s.path, "examples/") && s.dir() != "frames/amqp/gen" {
				found(s, node, "log with log/slog")
			}
		case "encoding/gob":
			found(s, node, "encoding/gob is no format that others can read")
		case "reflect":
			// loop reaches into gnet's event loop, text prints any method, json.go writes any of the API's types.
			// The API's requests and its description follow from struct tags.
			const reflective patterns = "loop frames/amqp/text internal/ops mgmt/internal/openapi"
			if !s.isTest() && !reflective.has(s.dir()) && s.path != "mgmt/internal/jsonview/json.go" {
				found(s, node, "reflect hides from the reader what is called")
			}
		}
	})
}

// calls gives every call of the form pkg.Func of a file, with the import path of pkg.
func calls(s *source, each func(pkg, name string, node ast.Node)) {
	names := make(map[string]string)
	imported(s, func(p string, node ast.Node) {
		name := path.Base(strings.TrimSuffix(p, "/v2"))
		if n := node.(*ast.ImportSpec).Name; n != nil {
			name = n.Name
		}
		names[name] = p
	})
	ast.Inspect(s.ast, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := sel.X.(*ast.Ident); ok && names[x.Name] != "" {
				each(names[x.Name], sel.Sel.Name, sel)
			}
		}
		return true
	})
}

// synctestCalls returns the uses of one function of testing/synctest within a node.
func synctestCalls(within ast.Node, name string) (list []ast.Node) {
	ast.Inspect(within, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			if f, ok := call.Fun.(*ast.SelectorExpr); ok && isIdent(f.X, "synctest") && f.Sel.Name == name {
				list = append(list, call)
			}
		}
		return true
	})
	return list
}

// bubbles returns the parts of a file in which time is virtual: calls of synctest.Test and of the
// file's wrappers around it, and helpers that call synctest.Wait, which panics outside a bubble.
func bubbles(s *source) []ast.Node {
	in := synctestCalls(s.ast, "Test")
	wrappers := make(map[string]bool)
	for _, d := range s.ast.Decls {
		f, ok := d.(*ast.FuncDecl)
		switch {
		case !ok:
		case synctestCalls(f, "Test") != nil:
			wrappers[f.Name.Name] = true
		case synctestCalls(f, "Wait") != nil:
			in = append(in, f)
		}
	}
	ast.Inspect(s.ast, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			if f, ok := call.Fun.(*ast.Ident); ok && wrappers[f.Name] {
				in = append(in, call)
			}
		}
		return true
	})
	return in
}

// awaitedFunctions returns the f of each statement "<-f(...)" that is not a case of a select.
func awaitedFunctions(s *source) map[ast.Node]bool {
	awaited := make(map[ast.Node]bool)
	cases := make(map[ast.Stmt]bool)
	ast.Inspect(s.ast, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CommClause:
			cases[n.Comm] = true
		case *ast.ExprStmt:
			if receive, ok := n.X.(*ast.UnaryExpr); ok && !cases[n] {
				if call, ok := receive.X.(*ast.CallExpr); ok {
					awaited[call.Fun] = true
				}
			}
		}
		return true
	})
	return awaited
}

// hasComment reports whether a comment is on the line of node, or alone on the line above.
func hasComment(s *source, node ast.Node) bool {
	line := s.fset.Position(node.Pos()).Line
	if line > 1 && bytes.HasPrefix(bytes.TrimSpace(bytes.Split(s.text, []byte("\n"))[line-2]), []byte("//")) {
		return true
	}
	return slices.ContainsFunc(s.ast.Comments, func(c *ast.CommentGroup) bool { return s.fset.Position(c.Pos()).Line == line })
}

func testsDoNotSleep(s *source, found report) {
	if !s.isTest() {
		return
	}
	virtual := bubbles(s)
	awaited := awaitedFunctions(s)
	calls(s, func(pkg, name string, node ast.Node) {
		sleeps := pkg == "time" && (name == "Sleep" || name == "After" && awaited[node])
		contains := func(b ast.Node) bool { return b.Pos() <= node.Pos() && node.End() <= b.End() }
		if sleeps && !slices.ContainsFunc(virtual, contains) && !hasComment(s, node) {
			found(s, node, "a test doesn't sleep: wait for the event, use testing/synctest, or give the reason in a comment")
		}
	})
}

func bannedCalls(s *source, found report) {
	program := s.ast.Name.Name == "main"
	calls(s, func(pkg, name string, node ast.Node) {
		switch {
		case pkg == "fmt" && strings.HasPrefix(name, "Print") && !program && !s.isTest():
			found(s, node, "only a program prints")
		case pkg == "os" && name == "Exit" && !program && !s.isTest():
			found(s, node, "only a program exits")
		}
	})
}

// onlyStoreUsesJournal keeps the store the broker's only path to the journal.
func onlyStoreUsesJournal(s *source, found report) {
	if s.dir() != "broker" || s.isTest() {
		return
	}
	calls(s, func(pkg, name string, node ast.Node) {
		if path.Base(pkg) == "journal" && !slices.Contains([]string{"Damage", "Options", "Segment", "Stats"}, name) {
			found(s, node, "call the journal through broker/internal/store")
		}
	})
	ast.Inspect(s.ast, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Journal" {
				found(s, n, "Store.Journal is for tests")
			}
		}
		return true
	})
}

// panicsAreBugs wants a panic's argument to begin with "BUG:", as a literal, the left end of a
// concatenation, or the format of a fmt.Sprintf or fmt.Errorf. What was recovered may go on.
func panicsAreBugs(s *source, found report) {
	if s.isTest() {
		return
	}
	recovered := make(map[string]bool) // variables set to recover()
	ast.Inspect(s.ast, func(n ast.Node) bool {
		if set, ok := n.(*ast.AssignStmt); ok && len(set.Lhs) == 1 && len(set.Rhs) == 1 {
			call, isCall := set.Rhs[0].(*ast.CallExpr)
			name, isName := set.Lhs[0].(*ast.Ident)
			if isCall && isName && isIdent(call.Fun, "recover") {
				recovered[name.Name] = true
			}
		}
		return true
	})
	ast.Inspect(s.ast, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		if !isIdent(call.Fun, "panic") || len(call.Args) != 1 {
			return true
		}
		again, ok := call.Args[0].(*ast.Ident)
		if !(ok && recovered[again.Name]) && !strings.HasPrefix(leftmost(call.Args[0]), "BUG:") {
			found(s, call, `a panic is a bug and says so: "BUG: ..."`)
		}
		return true
	})
}

func isIdent(e ast.Expr, name string) bool {
	id, ok := e.(*ast.Ident)
	return ok && id.Name == name
}

// leftmost is the string that an expression begins with, "" when it is not known.
func leftmost(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		v, _ := strconv.Unquote(e.Value)
		return v
	case *ast.BinaryExpr:
		return leftmost(e.X)
	case *ast.ParenExpr:
		return leftmost(e.X)
	case *ast.CallExpr:
		if f, ok := e.Fun.(*ast.SelectorExpr); ok && len(e.Args) > 0 && (f.Sel.Name == "Sprintf" || f.Sel.Name == "Errorf" || f.Sel.Name == "Sprint") {
			return leftmost(e.Args[0])
		}
	}
	return ""
}

func packageNames(s *source, found report) {
	switch name := strings.TrimSuffix(s.ast.Name.Name, "_test"); name {
	case "util", "utils", "common", "helper", "helpers", "misc", "manager", "data", "info":
		found(s, s.ast.Name, "package name %q says nothing", name)
	}
}

func packageComments(files []*source, found report) {
	first := make(map[string]*source)
	commented := make(map[string]bool)
	for _, s := range files {
		if s.ast == nil {
			continue
		}
		// The tests of a package count only where there is nothing else.
		if f := first[s.dir()]; f == nil || f.isTest() && !s.isTest() {
			first[s.dir()] = s
		}
		commented[s.dir()] = commented[s.dir()] || s.ast.Doc != nil && strings.TrimSpace(s.ast.Doc.Text()) != ""
	}
	for dir, s := range first {
		if !commented[dir] {
			found(s, s.ast.Name, "package %s has no package comment", s.ast.Name.Name)
		}
	}
}

func generatedFiles(s *source, found report) {
	named := strings.HasSuffix(s.path, "_gen.go") || strings.HasSuffix(s.path, "_gen_test.go")
	switch generated := ast.IsGenerated(s.ast) || generatedAlike(s.ast); {
	case named && !generated:
		found(s, s.ast.Name, "a generated file carries the line // Code generated ... DO NOT EDIT.")
	case generated && !named:
		found(s, s.ast.Name, "a generated file is named *_gen.go or *_gen_test.go")
	}
}

// msgp closes its line without the full stop that ast.IsGenerated wants.
var generatedLine = regexp.MustCompile(`^// Code generated .* DO NOT EDIT\.?$`)

func generatedAlike(f *ast.File) bool {
	for _, group := range f.Comments {
		for _, c := range group.List {
			if c.Pos() < f.Package && generatedLine.MatchString(c.Text) {
				return true
			}
		}
	}
	return false
}

// Each pattern is spelt so that it doesn't match itself.
var machineNames = regexp.MustCompile(`(?m)(?:^|[\s"'(=:` + "`" + `])/(?:work|farm)/|registry\.npmjs[.]org|pypi[.]org|pythonhosted[.]org|(?:proxy|sum)\.golang[.]org|index\.crates[.]io|repo1?\.maven[.]|deb\.debian[.]org`)

// Every match of machineNames contains one of these. The expression alone takes seconds.
var machineHints = []string{"work/", "farm/", ".org", "crates.", ".maven."}

func nothingOfThisMachine(files []*source, found report) {
	for _, s := range files {
		if bytes.IndexByte(s.text, 0) >= 0 {
			continue // not text
		}
		if !slices.ContainsFunc(machineHints, func(hint string) bool { return bytes.Contains(s.text, []byte(hint)) }) {
			continue
		}
		for _, m := range machineNames.FindAllIndex(s.text, -1) {
			name := bytes.TrimSpace(s.text[m[0]:m[1]])
			line := 1 + bytes.Count(s.text[:m[1]], []byte("\n"))
			found(s, nil, "line %d names %q, which is of one machine only", line, name)
		}
	}
}

var (
	markdownLink    = regexp.MustCompile(`\]\(([^)\s#]*)(?:#([^)]*))?\)`)
	markdownHeading = regexp.MustCompile(`(?m)^#{1,6} +(.*)$`)
	markdownFence   = regexp.MustCompile("(?ms)^```.*?^```")
	markdownCode    = regexp.MustCompile("`[^`\n]*`")
	notInAnchor     = regexp.MustCompile(`[^\pL\pN _-]`)
)

// anchors returns the anchors that GitHub generates for the headings of a Markdown file.
func anchors(text []byte) map[string]bool {
	all, count := make(map[string]bool), make(map[string]int)
	for _, m := range markdownHeading.FindAllSubmatch(markdownFence.ReplaceAll(text, nil), -1) {
		title := strings.ToLower(strings.TrimSpace(markdownLink.ReplaceAllString(string(m[1]), "")))
		anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(title, ""), " ", "-")
		if n := count[anchor]; n > 0 {
			all[anchor+"-"+strconv.Itoa(n)] = true
		}
		all[anchor] = true
		count[anchor]++
	}
	return all
}

// linksLeadSomewhere follows the relative links of Markdown files, including their anchors.
func linksLeadSomewhere(files []*source, found report) {
	there := map[string]bool{".": true}
	pages := make(map[string]map[string]bool)
	for _, s := range files {
		for p := s.path; p != "."; p = path.Dir(p) {
			there[p] = true
		}
		if path.Ext(s.path) == ".md" {
			pages[s.path] = anchors(s.text)
		}
	}
	for _, s := range files {
		if pages[s.path] == nil {
			continue
		}
		for _, m := range markdownLink.FindAllSubmatch(s.text, -1) {
			target, anchor, file := string(m[1]), string(m[2]), s.path
			if target != "" {
				file = path.Join(path.Dir(s.path), target)
			}
			switch {
			case strings.Contains(target, "://"):
			case !there[file]:
				found(s, nil, "the link to %s leads nowhere", target)
			case anchor != "" && pages[file] != nil && !pages[file][anchor]:
				found(s, nil, "%s has no heading for the link to #%s", file, anchor)
			}
		}
	}
}

// spellings maps a rejected spelling to the one that the documents use.
var spellings = map[string]string{"de-duplicat": "deduplicat", "behavior": "behaviour"}

// oneSpelling lets a search of the documents find every mention of a term. Code is exempt.
func oneSpelling(files []*source, found report) {
	for _, s := range files {
		if path.Ext(s.path) != ".md" {
			continue
		}
		prose := bytes.ToLower(markdownCode.ReplaceAll(markdownFence.ReplaceAll(s.text, nil), nil))
		for rejected, used := range spellings {
			if bytes.Contains(prose, []byte(rejected)) {
				found(s, nil, "write %q instead of %q", used, rejected)
			}
		}
	}
}

// testsLeaveNothing wants a TestMain that asks package leak, itself or through brokertest, of every package whose tests
// may start goroutines: there is a go statement in it or in what it imports, or its tests import one with such.
func testsLeaveNothing(files []*source, found report) {
	type pkg struct {
		starts  bool     // has a go statement
		imports []string // folders of this module
		test    *source  // any of its tests
		asks    bool     // package leak
	}
	packages, tests := make(map[string]*pkg), make(map[string]*pkg)
	for _, s := range files {
		if s.ast == nil {
			continue
		}
		in := packages
		if s.isTest() {
			in = tests
		}
		p := in[s.dir()]
		if p == nil {
			p = &pkg{imports: []string{s.dir()}, test: s}
			in[s.dir()] = p
		}
		imported(s, func(path string, _ ast.Node) {
			if rest, ours := strings.CutPrefix(path, module); ours && (rest == "" || rest[0] == '/') {
				p.imports = append(p.imports, strings.TrimPrefix(rest, "/"))
			}
		})
		ast.Inspect(s.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				p.starts = true
			case *ast.CallExpr:
				if f, ok := n.Fun.(*ast.SelectorExpr); ok {
					p.starts = p.starts || f.Sel.Name == "Go" // of a sync.WaitGroup
					p.asks = p.asks || f.Sel.Name == "Main" && (isIdent(f.X, "leak") || isIdent(f.X, "brokertest"))
				}
				p.asks = p.asks || isIdent(n.Fun, "Main") // brokertest's own
			}
			return true
		})
	}
	for dir, p := range tests {
		var starts func(p *pkg, seen map[string]bool) bool
		starts = func(p *pkg, seen map[string]bool) bool {
			return p.starts || slices.ContainsFunc(p.imports, func(to string) bool {
				next := packages[to]
				if next == nil || seen[to] {
					return false
				}
				seen[to] = true
				return starts(next, seen)
			})
		}
		if !p.asks && starts(p, make(map[string]bool)) {
			found(p.test, p.test.ast.Name, "the tests of package %q start goroutines, and no TestMain calls leak.Main", dir)
		}
	}
}

// finding is one broken rule in one place.
type finding struct {
	rule, place, text string
}

func (f finding) String() string { return fmt.Sprintf("%s: %s (%s)", f.place, f.text, f.rule) }

// apply runs rules on files.
func apply(rules []rule, files []*source) []finding {
	var findings []finding
	for _, r := range rules {
		r.check(files, func(s *source, node ast.Node, format string, args ...any) {
			place := s.path
			if node != nil {
				place = fmt.Sprintf("%s:%d", s.path, s.fset.Position(node.Pos()).Line)
			}
			findings = append(findings, finding{r.name, place, fmt.Sprintf(format, args...)})
		})
	}
	return findings
}
