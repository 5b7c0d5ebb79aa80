package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// runMake omits the variables of the make that may have started the test.
func runMake(t *testing.T, args ...string) (string, error) {
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("needs make")
	}
	cmd := exec.CommandContext(t.Context(), "make", args...)
	cmd.Dir = repository
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// The test reads make's database, because even a dry run executes the recipes that call make.
func TestReleasedTargetsRemain(t *testing.T) {
	database := must.Get(runMake(t, "--print-data-base", "--no-builtin-rules", "help"))(t)
	released := must.Get(os.ReadFile("testdata/released-targets.txt"))(t)
	for line := range strings.Lines(string(released)) {
		target := strings.TrimSpace(line)
		if strings.HasPrefix(target, "#") {
			continue
		}
		// A name that remains only in .PHONY has neither prerequisites nor a recipe.
		rule := `:( [^=\n]+\n|\n(#.*\n)*\t)`
		if strings.HasSuffix(target, "-deps") { // many jobs install nothing
			rule = ":"
		}
		if !regexp.MustCompile(`\n` + target + rule).MatchString(database) {
			t.Errorf("make %s has no rule", target)
		}
	}
}

func TestEntrances(t *testing.T) {
	for _, c := range []struct {
		args          string
		succeeds      bool
		prints, omits string
	}{
		{"help", true, "\n  benchmark ", "test-oracle"},
		{"help", true, "\n  campaign ", "soak"},
		{"help-all", true, "\n  test-oracle ", "soak"},
		{"benchmark", true, "\n  trash-start ", "soak"},
		{"campaign", true, "\n  kafka-kills ", "trash-start"},
		{"benchmark NAME=soak", false, `unknown benchmark "soak"`, "go test"},
		{"-n campaign NAME=clean", false, `unknown campaign "clean"`, "rm -rf"},
		{"-n benchmark NAME=packages", true, "-bench=. -benchmem", "unknown"},
		{"-n benchmark NAME=trash-start DELETED_SCALE=7", true, "-deleted-scale=7", "unknown"},
		{"-n campaign NAME=simulate SEEDS=7", true, "FIREMQ_SEEDS=7 ", "unknown"},
	} {
		out, err := runMake(t, strings.Fields(c.args)...)
		if (err == nil) != c.succeeds || !strings.Contains(out, c.prints) || strings.Contains(out, c.omits) {
			t.Errorf("%+v: %v\n%s", c, err, out)
		}
	}
}
