package rabbitconf

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// oracleFiles returns the files of the installed RabbitMQ's applications that match a pattern.
func oracleFiles(t *testing.T, pattern string) []string {
	dir := cmp.Or(os.Getenv("FIREMQ_RABBITMQ_DIR"), filepath.Join(".cache", "rabbitmq"))
	if !filepath.IsAbs(dir) {
		dir = filepath.Join("..", "..", "..", dir)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "lib", "rabbitmq", "plugins", pattern))
	if files == nil && os.Getenv("FIREMQ_REQUIRE_CLIENTS") != "" {
		t.Fatal("RabbitMQ is not installed, run make deps")
	} else if files == nil {
		t.Skip("RabbitMQ is not installed, run make deps")
	}
	return files
}

func readText(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// classifiesTerm reports whether a rule takes the Erlang parameter at key, as a whole or in parts.
func classifiesTerm(key string) bool {
	path := segments(key)
	for i := range path {
		if slices.Contains(termKeys, strings.Join(path[:i], ".")) {
			path = path[:i]
			break
		}
	}
	return slices.ContainsFunc(keyRules(), func(r keyRule) bool {
		return matches(r.path, path) || len(r.path) > len(path) && r.path[0] == path[0] && matches(r.path[:len(path)], path)
	})
}

func TestInteropEverySchemaKeyIsClassified(t *testing.T) {
	mapping := regexp.MustCompile(`(?m)^\s*\{\s*mapping\s*,\s*"([^"]+)"\s*,\s*"([^"]+)"`)
	variable := regexp.MustCompile(`\$\w+`)
	count := 0
	for _, file := range append(oracleFiles(t, "*/priv/schema/*.schema"), oracleFiles(t, "*/priv/*.schema")...) {
		for _, m := range mapping.FindAllStringSubmatch(readText(t, file), -1) {
			count++
			if ruleFor(variable.ReplaceAllString(m[1], "1")) == nil {
				t.Errorf("%s: no rule for %s", filepath.Base(file), m[1])
			}
			app, rest, _ := strings.Cut(m[2], ".")
			name, _, _ := strings.Cut(rest, ".")
			if key := confKey(app, name) + rest[len(name):]; !classifiesTerm(key) {
				t.Errorf("%s: no rule for %s, the Erlang form of %s", filepath.Base(file), key, m[1])
			}
		}
	}
	if count < 900 {
		t.Errorf("found only %d keys", count)
	}
}

// The defaults of the applications include the parameters that only the Erlang format has.
func TestInteropEveryPluginAndDefaultIsClassified(t *testing.T) {
	start := regexp.MustCompile(`\{env,`)
	for _, file := range oracleFiles(t, "rabbit*/ebin/*.app") {
		app, text := strings.TrimSuffix(filepath.Base(file), ".app"), readText(t, file)
		l := testLoader()
		v := l.classify(entry{pluginKey + app, "true", "f:1"})
		if v == unsupportedPlugin && !slices.Contains([]string{"rabbit", "rabbit_common", "rabbitmq_prelaunch"}, app) {
			t.Errorf("no rule for the plugin %s", app)
		}
		p := erlangParser{name: file, rest: text[start.FindStringIndex(text)[0]:], line: 1}
		env := p.term(0)
		if p.err != nil {
			t.Fatal(p.err)
		}
		for _, pair := range env.items[1].items {
			parameter := newParameter(app, pair.items[0], pair.items[1])
			for _, e := range parameter.entries {
				if ruleFor(e.key) == nil {
					t.Errorf("%s: no rule for %s", app, e.key)
				}
			}
		}
	}
}

func TestNoKeyHasTwoRules(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range rules {
		for key := range strings.FieldsSeq(r.keys) {
			if seen[key] {
				t.Errorf("the second rule for %s is never used", key)
			}
			seen[key] = true
		}
	}
}
