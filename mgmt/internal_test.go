package mgmt

import (
	"slices"
	"strings"
	"testing"
)

func FuzzPath(f *testing.F) {
	f.Add("/queues/%2F/a%2Fb/")
	f.Add("/../%2e%2E/x")
	rt := newRouter(endpoints())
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
}

// TestRoutes: every path leads to its own endpoint, and none is public by mistake.
func TestRoutes(t *testing.T) {
	rt := newRouter(endpoints())
	for _, e := range endpoints() {
		segments, _ := splitPath(strings.NewReplacer("{", "", "}", "").Replace(e.path))
		if got, _ := rt.find(segments); got == nil || got.path != e.path {
			t.Errorf("%s leads to %v", e.path, got)
		}
		if (e.level == public || e.write == public) && !slices.Contains(publicPaths, e.path) {
			t.Errorf("%s is public", e.path)
		}
	}
}
