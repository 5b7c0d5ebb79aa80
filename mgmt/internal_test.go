package mgmt

import (
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/ops"
)

func FuzzPath(f *testing.F) {
	f.Add("/queues/%2F/a%2Fb/")
	f.Add("/../%2e%2E/x")
	rt := newRouter(operations())
	f.Fuzz(func(t *testing.T, path string) {
		segments, ok := splitPath(path)
		if !ok {
			return
		}
		for _, s := range segments {
			if s == "." || s == ".." {
				t.Fatalf("%q: a dot segment is left", path)
			}
		}
		if e, vars := rt.find(segments); e != nil && len(vars) != strings.Count(e.path, "{") {
			t.Fatalf("%q: %s with %v", path, e.path, vars)
		}
	})
}

// publicPaths are what RabbitMQ, too, answers without credentials.
var publicPaths = []string{
	"/index.html", "/auth", "/login", "/version", "/health/checks/is-in-service", "/health/checks/below-node-connection-limit", "/health/checks/ready-to-serve-clients",
	"/health/checks/reached-target-cluster-size",
	"/openapi.json", // RabbitMQ lacks it; it is the same for all brokers of a release
}

// TestRoutes: every path leads to its own endpoint, and none is public by mistake.
func TestRoutes(t *testing.T) {
	rt := newRouter(operations())
	for _, e := range rt.endpoints {
		segments, _ := splitPath(strings.NewReplacer("{", "", "}", "").Replace(e.path))
		if got, _ := rt.find(segments); got == nil || got.path != e.path {
			t.Errorf("%s leads to %v", e.path, got)
		}
		for _, op := range e.operations {
			if op.Access == ops.Public && !slices.Contains(publicPaths, e.path) {
				t.Errorf("%s is public", op.Route)
			}
			if op.Local != e.local || e.operation(op.Method()) != op {
				t.Errorf("%s conflicts with another operation of its path", op.Route)
			}
		}
	}
}

func TestRowsAreComplete(t *testing.T) {
	ids := map[string]bool{"": true}
	for _, op := range operations() {
		if ids[op.ID] || op.Summary == "" {
			t.Errorf("%s needs a unique ID and a summary", op.Route)
		}
		ids[op.ID] = true
		if op.Audited() && op.Access == ops.Public {
			t.Errorf("%s has no user for its audit line", op.Route)
		}
		changesUser := op.Method() != "GET" && op.Access == ops.Administrator && strings.Contains(op.Route, "{user}")
		if changesUser != (op.Event != "") {
			t.Errorf("%s needs an event exactly if it changes a user", op.Route)
		}
		for _, f := range ops.Fields(op.In) {
			if op.Audited() && f.Place == ops.InBody && f.Audited == f.Secret {
				t.Errorf("%s: mark %s as either audited or secret", op.Route, f.Name)
			}
		}
	}
}
