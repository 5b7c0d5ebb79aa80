package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// test is a top-level test, fuzz target or example.
type test struct {
	module string // directory of its go.mod, relative to the repository
	dir    string // directory of its package, likewise
	name   string
	tier   string // the function of internal/tier that it starts with, or ""
	seeded bool   // a test file of its package imports internal/seeded

	builds     bool // on this platform
	buildsRace bool // on this platform with the race detector
	buildsInCI bool // on Linux

	job     string  // set by assign
	seconds float64 // its duration in an earlier step of the job, or 0
}

// id is the key of the test in a tally.
func (t test) id() string { return t.dir + " " + t.name }

var (
	testName    = regexp.MustCompile(`^(Test|Fuzz)($|[^a-z])`)
	ignoredDirs = []string{"testdata", "node_modules", "dist", "target", "firemq-data"}
)

// discover reads the tests from the source. "go test -list" would link every package, and would
// miss the tests that a build constraint excludes.
func discover(root, goos string) (tests []test, err error) {
	err = fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if d.IsDir() && (d.Name()[0] == '.' || slices.Contains(ignoredDirs, d.Name())) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(path, "_test.go") {
			return nil
		}
		found, err := testsInFile(root, path, goos)
		tests = append(tests, found...)
		return err
	})
	// A test can get its seed from a helper in another file.
	seeded := map[string]bool{}
	for _, t := range tests {
		seeded[t.dir] = seeded[t.dir] || t.seeded
	}
	for i, t := range tests {
		tests[i].seeded = seeded[t.dir]
	}
	return tests, err
}

func isSeededImport(spec *ast.ImportSpec) bool {
	return spec.Path.Value == `"`+module+`/internal/seeded"`
}

func testsInFile(root, path, goos string) (tests []test, err error) {
	location := filepath.Join(root, path)
	file, err := parser.ParseFile(token.NewFileSet(), location, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	t := test{
		module:     moduleOf(root, filepath.Dir(path)),
		dir:        filepath.ToSlash(filepath.Dir(path)),
		seeded:     slices.ContainsFunc(file.Imports, isSeededImport),
		builds:     builds(location, goos),
		buildsRace: builds(location, goos, "race"),
		buildsInCI: builds(location, "linux"),
	}
	for _, example := range doc.Examples(file) {
		if example.Output != "" || example.EmptyOutput { // go test only compiles the others
			t.name = "Example" + example.Name
			tests = append(tests, t)
		}
	}
	marked := 0
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok || f.Recv != nil || f.Name.Name == "TestMain" || !testName.MatchString(f.Name.Name) {
			continue
		}
		t.name, t.tier = f.Name.Name, ""
		if len(f.Body.List) > 0 {
			t.tier = tierOf(f.Body.List[0])
		}
		if t.tier != "" {
			marked++
		}
		tests = append(tests, t)
	}
	for node := range ast.Preorder(file) {
		if tierOf(node) != "" {
			marked--
		}
	}
	if marked != 0 {
		return nil, fmt.Errorf("%s: tier.System or tier.Load must be the first statement of a top-level test", path)
	}
	return tests, nil
}

// tierOf returns the function that a statement calls, if that is tier.System or tier.Load.
func tierOf(node ast.Node) string {
	statement, ok := node.(*ast.ExprStmt)
	if !ok {
		return ""
	}
	call, ok := statement.X.(*ast.CallExpr)
	if !ok {
		return ""
	}
	if name := types.ExprString(call.Fun); name == systemTier || name == loadTier {
		return name
	}
	return ""
}

func moduleOf(root, dir string) string {
	for ; dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(root, dir, "go.mod")); err == nil {
			break
		}
	}
	return filepath.ToSlash(dir)
}

func builds(file, goos string, tags ...string) bool {
	context := build.Default
	context.GOOS, context.BuildTags = goos, tags
	matches, err := context.MatchFile(filepath.Split(file))
	return matches && err == nil
}
