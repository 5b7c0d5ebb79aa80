package tidy

import (
	"go/ast"
	"maps"
	"testing"
)

type methodCount struct{ all, exported int }

// brokerMethods has the number of methods that package broker declares on its central types. These
// types point at each other, so each method can reach all state and needs a whole broker to test.
var brokerMethods = map[string]methodCount{
	"Broker":  {all: 203, exported: 123},
	"Conn":    {all: 167, exported: 100},
	"Channel": {all: 138, exported: 55},
	"Queue":   {all: 140, exported: 34},
}

func TestBrokerTypesDoNotGrow(t *testing.T) {
	counts := countMethods(repository(t), "broker")
	for name, limit := range brokerMethods {
		switch got := counts[name]; {
		case got.all > limit.all || got.exported > limit.exported:
			t.Errorf("broker.%s has %+v methods, and the limit is %+v. Put the feature and its state into a component "+
				"in broker/internal, and reach it through an accessor; see Components in ARCHITECTURE.md", name, got, limit)
		case got != limit:
			t.Errorf("broker.%s has shrunk; lower its entry in brokerMethods to %+v", name, got)
		}
	}
}

func TestCountMethods(t *testing.T) {
	got := countMethods([]*source{
		parse(t, "broker/a.go", "package broker; func (q *Queue) A() {}; func (Queue) b() {}; func C() {}"),
		parse(t, "broker/a_test.go", "package broker; func (q *Queue) D() {}"),
		parse(t, "broker/queue/a.go", "package queue; func (q *Queue) E() {}"),
	}, "broker")
	if want := map[string]methodCount{"Queue": {2, 1}}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// countMethods counts the methods of a package's non-generic types, without those of its tests.
func countMethods(files []*source, dir string) map[string]methodCount {
	counts := make(map[string]methodCount)
	for _, s := range files {
		if s.ast == nil || s.isTest() || s.dir() != dir {
			continue
		}
		for _, d := range s.ast.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Recv == nil {
				continue
			}
			receiver := f.Recv.List[0].Type
			if pointer, ok := receiver.(*ast.StarExpr); ok {
				receiver = pointer.X
			}
			if name, ok := receiver.(*ast.Ident); ok {
				n := counts[name.Name]
				n.all++
				if f.Name.IsExported() {
					n.exported++
				}
				counts[name.Name] = n
			}
		}
	}
	return counts
}
