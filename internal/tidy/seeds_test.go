package tidy

import (
	"bytes"
	"go/ast"
	"regexp"
	"strings"
)

// unseeded matches the functions of math/rand that use its global, randomly seeded generator.
var unseeded = regexp.MustCompile(`^(N$|Int|Uint|Float|Norm|Exp|Perm|Shuffle|Read)`)

// testsAreSeeded lets FIREMQ_SEED replay every test. Files with only benchmarks are exempt.
func testsAreSeeded(s *source, found report) {
	declares := func(prefix string) bool { return bytes.Contains(s.text, []byte("func "+prefix)) }
	if !s.isTest() || declares("Benchmark") && !declares("Test") {
		return
	}
	calls(s, func(pkg, name string, node ast.Node) {
		switch {
		case strings.HasPrefix(pkg, "math/rand") && unseeded.MatchString(name):
			found(s, node, "rand.%s differs in every run; use seeded.Rand", name)
		case pkg == "pgregory.net/rapid" && strings.HasSuffix(name, "Check"):
			found(s, node, "rapid.%s differs in every run; use seeded.Check", name)
		}
	})
}
