package tidy

import (
	"errors"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func parse(t *testing.T, path, text string) *source {
	t.Helper()
	s := &source{path: path, text: []byte(text)}
	if strings.HasSuffix(path, ".go") {
		s.fset = token.NewFileSet()
		f, err := parser.ParseFile(s.fset, path, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		s.ast = f
	}
	return s
}

// parsed caches the result of repository. The tests run one after the other.
var parsed []*source

// repository reads every file that git would track.
func repository(t *testing.T) []*source {
	t.Helper()
	if parsed != nil {
		return slices.Clone(parsed)
	}
	root := filepath.Join("..", "..")
	if _, err := os.Stat(filepath.Join(root, "test")); errors.Is(err, fs.ErrNotExist) {
		t.Skip("a module archive omits the repository's other modules")
	}
	var files []*source
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			switch d.Name() {
			case ".git", ".cache", "node_modules", "dist", "__pycache__", "firemq-data":
				return fs.SkipDir
			}
			return nil
		}
		rel, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		if rel == "firemq" || rel == ".git" || strings.HasSuffix(rel, ".test") || strings.HasSuffix(rel, ".prof") || strings.HasSuffix(rel, ".out") || !d.Type().IsRegular() {
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		files = append(files, parse(t, rel, string(text)))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	parsed = slices.Clone(files)
	return files
}

func TestRepository(t *testing.T) {
	files := repository(t)
	if !slices.ContainsFunc(files, func(s *source) bool { return s.path == "go.mod" }) {
		t.Fatalf("%d files, but no go.mod: the wrong folder was read", len(files))
	}
	for _, f := range apply(rules, files) {
		t.Error(f)
	}
}

// Every line of the tables names a package that is there, so that they don't outlive what they allow.
func TestTablesAreCurrent(t *testing.T) {
	dirs := make(map[string]bool)
	used := make(map[string]bool)
	for _, s := range repository(t) {
		if s.ast != nil {
			dirs[s.dir()] = true
		}
		if filepath.Base(s.path) == "go.mod" {
			for mod := range homes {
				used[mod] = used[mod] || strings.Contains(string(s.text), mod+" ")
			}
		}
	}
	all := testSupport + " " + anyModule
	for _, l := range layers {
		all += " " + l.packages
	}
	for _, f := range forbidden {
		all += " " + f.from + " " + f.to
	}
	for pattern := range strings.FieldsSeq(string(all)) {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(dirs)), patterns(pattern).has) {
			t.Errorf("the pattern %q matches no package", pattern)
		}
	}
	for mod, in := range homes {
		if !used[mod] {
			t.Errorf("homes has a line for %s, which go.mod doesn't require", mod)
		}
		for _, dir := range in {
			if !dirs[dir] {
				t.Errorf("homes has %s for %s, which is no package", dir, mod)
			}
		}
	}
}

// Every rule finds what it is for, and lets alone what is right.
func TestRulesCanFail(t *testing.T) {
	const doc = "// Package p is here.\n"
	const timed = `package route; import "time"; `
	proven := make(map[string]bool)
	for _, c := range []struct {
		rule string
		path string
		text string
		want string // part of the only finding, "" for none
	}{
		{"only the store uses the journal", "broker/a.go", `package broker; var j = b.store.Journal()`, "is for tests"},
		{"imports go down", "pool/a.go", `package pool; import "github.com/firemq/firemq/broker"`, `"pool" may not import "broker"`},
		{"imports go down", "broker/a.go", `package broker; import "github.com/firemq/firemq/frames/amqp"`, `"broker" may not import "frames/amqp"`},
		{"imports go down", "loop/a.go", `package loop; import _ "github.com/firemq/firemq"`, `"loop" may not import "."`},
		{"imports go down", "broker/a.go", `package broker; import "github.com/firemq/firemq/route"`, ""},
		{"imports go down", "nowhere/a.go", `package nowhere`, "belongs to no layer"},
		{"imports go down", "frames/amqp/a_test.go", `package amqp; import "github.com/firemq/firemq/frames/amqp/text"`, ""},
		{"imports go down", "broker/internal/new/a.go", `package new; import "github.com/firemq/firemq/broker/queue"`, ""},
		{"imports go down", "broker/internal/new/a.go", `package new; import "github.com/firemq/firemq/broker"`, "is above"},
		{"imports go down", "session/mqtt/a.go", `package mqtt; import "github.com/firemq/firemq/loop"`, "has no socket"},
		{"imports go down", "server/a.go", `package server; import "github.com/firemq/firemq/internal/must"`, "only for tests"},
		{"imports go down", "internal/flow/a.go", `package flow; import "github.com/firemq/firemq/broker"`, "is above"},
		{"imports go down", "internal/flow/a.go", `package flow; import "github.com/firemq/firemq/broker/definitions"`, "is above"},
		{"imports go down", "internal/flow/a.go", `package flow; import "github.com/firemq/firemq/mgmt/api"`, "is above"},
		{"imports go down", "internal/flow/a.go", `package flow; import "github.com/firemq/firemq/broker/message"`, ""},
		{"imports go down", "internal/flow/a_test.go", `package flow; import "github.com/firemq/firemq/broker"`, ""},

		{"modules have homes", "broker/a.go", `package broker; import "github.com/panjf2000/gnet/v2"`, "has its home in [loop]"},
		{"modules have homes", "loop/a.go", `package loop; import "github.com/panjf2000/gnet/v2/pkg/netpoll"`, ""},
		{"modules have homes", "loop/a.go", `package loop; import "example.org/new"`, "not in the table of modules"},
		{"modules have homes", "loop/a.go", `package loop; import "pgregory.net/rapid"`, "has its home in"},
		{"modules have homes", "loop/a_test.go", `package loop; import "pgregory.net/rapid"`, ""},

		{"banned imports", "server/a.go", `package server; import "log"`, "log/slog"},
		{"banned imports", "examples/go/hello/a.go", `package main; import "log"`, ""},
		{"banned imports", "journal/a.go", `package journal; import "encoding/gob"`, "gob"},
		{"banned imports", "route/a.go", `package route; import "reflect"`, "reflect"},
		{"banned imports", "route/a_test.go", `package route; import "reflect"`, ""},

		{"tests do not sleep", "route/a_test.go", `package route; import "time"; func f() { time.Sleep(1) }`, "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", `package route; import clock "time"; func f() { clock.Sleep(1) }`, "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", `package route; import "time"; var f = time.Sleep`, "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", `package route; import ("testing/synctest"; "time"); func f() { synctest.Test(nil, func() { time.Sleep(1) }) }`, ""},
		{"tests do not sleep", "route/a_test.go", `package route; import ("testing/synctest"; "time"); func f() { synctest.Test(nil, nil); time.Sleep(1) }`, "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { <-time.After(1) }", "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { for ; ; <-time.After(1) {} }", "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { select { case <-c: case <-time.After(1): } }", ""},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { select { case <-c: <-time.After(1) } }", "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { <-time.After(1) } // the length of the fault", ""},
		{"tests do not sleep", "route/a_test.go", timed + "func f() {\n// the length of the fault\n<-time.After(1) }", ""},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { g() // about g\n<-time.After(1) }", "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { <-time.After(1); synctest.Wait() }", ""},
		{"tests do not sleep", "route/a_test.go", timed + "func f() { synctest.Test(t, func() { synctest.Wait() }); <-time.After(1) }", "doesn't sleep"},
		{"tests do not sleep", "route/a_test.go", timed + "func in(f func()) { synctest.Test(t, f) }; func f() { in(func() { <-time.After(1) }) }", ""},

		{"tests are seeded", "route/a_test.go", `package route; import "math/rand/v2"; var n = rand.IntN(2)`, "use seeded.Rand"},
		{"tests are seeded", "route/a_test.go", `package route; import "math/rand/v2"; var r = rand.New(rand.NewPCG(1, 2))`, ""},
		{"tests are seeded", "route/a_test.go", `package route; import "math/rand/v2"; func BenchmarkA() { rand.IntN(2) }`, ""},
		{"tests are seeded", "route/a_test.go", `package route; import "pgregory.net/rapid"; func f() { rapid.Check(t, p) }`, "use seeded.Check"},

		{"banned calls", "route/a.go", `package route; import "fmt"; func f() { fmt.Println() }`, "only a program prints"},
		{"banned calls", "cmd/firemq/a.go", `package main; import "fmt"; func f() { fmt.Println() }`, ""},
		{"banned calls", "route/a.go", `package route; import "fmt"; func f() string { return fmt.Sprint() }`, ""},
		{"banned calls", "server/a.go", `package server; import "os"; func f() { os.Exit(1) }`, "only a program exits"},

		{"panics are bugs", "pool/a.go", `package pool; func f() { panic("stub") }`, "BUG"},
		{"panics are bugs", "pool/a.go", `package pool; func f(err error) { panic(err) }`, "BUG"},
		{"panics are bugs", "pool/a.go", `package pool; func f() { panic("BUG: twice released") }`, ""},
		{"panics are bugs", "pool/a.go", `package pool; func f(s string) { panic("BUG: " + s) }`, ""},
		{"panics are bugs", "pool/a.go", `package pool; import "fmt"; func f() { panic(fmt.Sprintf("BUG: %d", 1)) }`, ""},
		{"panics are bugs", "pool/a.go", `package pool; func f() { if p := recover(); p != nil { panic(p) } }`, ""},
		{"panics are bugs", "pool/a_test.go", `package pool; func f() { panic("stub") }`, ""},

		{"package names", "broker/util/a.go", `package util`, `"util" says nothing`},
		{"package names", "broker/helpers/a_test.go", `package helpers_test`, `"helpers" says nothing`},
		{"package names", "broker/auth/a.go", `package auth`, ""},

		{"package comments", "pool/a.go", `package pool`, "no package comment"},
		{"package comments", "pool/a.go", doc + `package pool`, ""},
		{"package comments", "pool/a.go", doc + "\npackage pool", "no package comment"},

		{"generated files", "frames/a_gen.go", `package frames`, "carries the line"},
		{"generated files", "frames/a.go", "// Code generated by x; DO NOT EDIT.\n\npackage frames", "is named"},
		{"generated files", "frames/a_gen.go", "// Code generated by x DO NOT EDIT.\n\npackage frames", ""},

		{"nothing of this machine", "docs/a.md", "see /wor" + "k/main/README", "line 1"},
		{"nothing of this machine", "docs/a.md", "\n\"/far" + "m/x\"", "line 2"},
		{"nothing of this machine", "docs/a.md", "https://registry.npmjs" + ".org/amqplib", "line 1"},
		{"nothing of this machine", "docs/a.md", "https://example.org/wor" + "k/x", ""},
		{"nothing of this machine", "docs/a.bin", "\x00/wor" + "k/x", ""},

		{"links lead somewhere", "docs/a.md", "[b](../b.md)", "../b.md leads nowhere"},
		{"links lead somewhere", "docs/a.md", "# Part\n[itself](a.md#part) [the folder](../docs) [elsewhere](https://example.org#x)", ""},
		{"links lead somewhere", "docs/a.md", "# Part\n[b](a.md#other)", "no heading for the link to #other"},
		{"links lead somewhere", "docs/a.md", "```\n# comment\n```\n[b](#comment)", "no heading for the link to #comment"},
		{"links lead somewhere", "docs/a.md", "## 1. `a_b`, C\n## 1. `a_b`, C\n[b](#1-a_b-c) [c](#1-a_b-c-1)", ""},

		{"one spelling", "docs/a.md", "De-duplication", `write "deduplicat"`},
		{"one spelling", "docs/a.md", "The behavior", `write "behaviour"`},
		{"one spelling", "docs/a.md", "Deduplication, behaviour and `scroll-behavior`", ""},

		{"tests leave nothing behind", "route/a_test.go", `package route; func f() { go f() }`, "no TestMain calls leak.Main"},
		{"tests leave nothing behind", "route/a_test.go", `package route; func f() { wg.Go(f) }`, "no TestMain calls leak.Main"},
		{"tests leave nothing behind", "route/a_test.go", `package route; func f() { go f() }; func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }`, ""},
		{"tests leave nothing behind", "route/a_test.go", `package route; func f() { f() }`, ""},
		{"tests leave nothing behind", "route/a.go", `package route; func f() { go f() }`, ""},
	} {
		i := slices.IndexFunc(rules, func(r rule) bool { return r.name == c.rule })
		if i < 0 {
			t.Fatalf("no rule is named %q", c.rule)
		}
		proven[c.rule] = proven[c.rule] || c.want != ""
		findings := apply(rules[i:i+1], []*source{parse(t, c.path, c.text)})
		switch {
		case c.want == "" && len(findings) > 0:
			t.Errorf("%s: %s\n%s\nfound %v, want nothing", c.rule, c.path, c.text, findings)
		case c.want != "" && (len(findings) != 1 || !strings.Contains(findings[0].text, c.want)):
			t.Errorf("%s: %s\n%s\nfound %v, want one with %q", c.rule, c.path, c.text, findings, c.want)
		}
	}
	for _, r := range rules {
		if !proven[r.name] {
			t.Errorf("no case proves that rule %q can fail", r.name)
		}
	}
}
