package brokertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testpty"
)

// varying matches the output that differs from run to run: times, and the IDs of the trash.
var varying = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|--id \d+ --last-id \d+`)

// RunManual runs steps against the broker in the directory dir, and compares their output on a
// terminal. paths precede the PATH of the test.
func (b *Broker) RunManual(t *testing.T, dir string, steps []ManualStep, paths ...string) {
	t.Helper()
	bin := t.TempDir()
	must.Succeed(t, os.Symlink(Binary(t), filepath.Join(bin, "firemq")))
	path := strings.Join(append(paths, bin), ":") + ":" + os.Getenv("PATH")
	for _, step := range steps {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", step.Script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+path, "AMQP_URL="+b.AMQPURL, "FIREMQ_URL="+b.FireURL, "FIREMQ_HTTP_URL="+b.API.URL)
		cmd.Env = append(cmd.Env, "NO_COLOR=1")
		var err error
		out := testpty.Capture(t, func(terminal *os.File) {
			cmd.Stdout = terminal
			cmd.Stderr = terminal
			err = cmd.Run()
		})
		if err != nil || step.Output != "" && varying.ReplaceAllString(out, "") != varying.ReplaceAllString(step.Output, "") {
			t.Errorf("%s: %v, printed\n%s\nwant\n%s", step.Script, err, out, step.Output)
		}
	}
}
