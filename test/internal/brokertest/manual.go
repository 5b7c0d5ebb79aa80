package brokertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// ManualStep is a block of shell commands in the manual, with the block of output that follows it.
type ManualStep struct{ Script, Output string }

var manualStep = regexp.MustCompile("(?s)```sh\n(.*?)```(?:\n\n```text\n(.*?)```)?")

// ManualSteps returns the steps of a page below the repository's root. from and to are texts that
// enclose them, and may be empty.
func ManualSteps(t testing.TB, page, from, to string) (steps []ManualStep) {
	t.Helper()
	text := string(must.Get(os.ReadFile(filepath.Join(Root(), page)))(t))
	_, text, _ = strings.Cut(text, from)
	if to != "" {
		text, _, _ = strings.Cut(text, to)
	}
	for _, m := range manualStep.FindAllStringSubmatch(text, -1) {
		steps = append(steps, ManualStep{m[1], m[2]})
	}
	if len(steps) == 0 {
		t.Fatalf("%s has no commands between %q and %q", page, from, to)
	}
	return steps
}

// varying matches the output that differs from run to run: times, and the IDs of the trash.
var varying = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|--id \d+ --last-id \d+`)

// RunManual runs steps against the broker in the directory dir, and compares their output. paths precede
// the PATH of the test.
func (b *Broker) RunManual(t *testing.T, dir string, steps []ManualStep, paths ...string) {
	t.Helper()
	bin := t.TempDir()
	must.Succeed(t, os.Symlink(Binary(t), filepath.Join(bin, "firemq")))
	path := strings.Join(append(paths, bin), ":") + ":" + os.Getenv("PATH")
	for _, step := range steps {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", step.Script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+path, "AMQP_URL="+b.AMQPURL, "FIREMQ_URL="+b.FireURL, "FIREMQ_HTTP_URL="+b.API.URL)
		out, err := cmd.CombinedOutput()
		if err != nil || step.Output != "" && varying.ReplaceAllString(string(out), "") != varying.ReplaceAllString(step.Output, "") {
			t.Errorf("%s: %v, printed\n%s\nwant\n%s", step.Script, err, out, step.Output)
		}
	}
}
