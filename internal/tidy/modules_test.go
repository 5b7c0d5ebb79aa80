package tidy

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var requirement = regexp.MustCompile(`(?m)^(?:\t|require )(\S+) (v\S+)( // indirect)?$`)

// kubetypes has its own go.mod.
const kubetypes = "test/packaging/testdata/kubetypes"

// testLibraries are the only modules that the product's go.mod may require for its tests. They bring
// no further module into a build.
var testLibraries = []string{
	"go.uber.org/goleak",
	"pgregory.net/rapid",
	"github.com/santhosh-tekuri/jsonschema/v6",
	"github.com/go-asn1-ber/asn1-ber", // also in the product, through its LDAP client
}

// Every requirement of go.mod takes part in the version selection of every importer.
func TestImportersInheritNoTestClient(t *testing.T) {
	files := repository(t)
	used := map[string]bool{} // by direct requirement
	root := slices.IndexFunc(files, func(s *source) bool { return s.path == "go.mod" })
	for _, m := range requirement.FindAllStringSubmatch(string(files[root].text), -1) {
		if m[3] == "" {
			used[m[1]] = slices.Contains(testLibraries, m[1])
		}
	}
	for _, s := range files {
		if s.ast == nil || s.isTest() || !isProduct(s.dir()) {
			continue
		}
		imported(s, func(p string, _ ast.Node) {
			// The longest prefix decides, because one module can be nested in another.
			for ; p != "."; p = path.Dir(p) {
				if _, required := used[p]; required {
					used[p] = true
					return
				}
			}
		})
	}
	for mod, isUsed := range used {
		if !isUsed {
			t.Errorf("go.mod requires %s, which the product does not import; move its user to the module in test/", mod)
		}
	}
}

func isProduct(dir string) bool {
	return dir != "bench/paired" && !strings.HasPrefix(dir, "test/") && !strings.HasPrefix(dir, "examples/")
}

// Some tests of the other modules run a broker in their own process. A newer test client must not
// give that broker other libraries than a release has.
func TestModulesAgreeOnVersions(t *testing.T) {
	versions := map[string]string{}
	for _, s := range repository(t) {
		if path.Base(s.path) != "go.mod" || s.dir() == kubetypes {
			continue
		}
		for _, m := range requirement.FindAllStringSubmatch(string(s.text), -1) {
			if other, known := versions[m[1]]; known && other != m[2] {
				t.Errorf("%s requires %s %s, and another go.mod requires %s; use one version", s.path, m[1], m[2], other)
			}
			versions[m[1]] = m[2]
		}
	}
}
