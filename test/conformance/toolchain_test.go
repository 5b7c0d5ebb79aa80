package conformance

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// toolchain runs the programs of the Dart or Swift SDK.
type toolchain struct {
	sdk     string   // the directory under sdk/
	env     []string // added to the test's environment
	wrapper []string // precedes every command
}

func (c toolchain) command(t testing.TB, args ...string) *exec.Cmd {
	return bindingCommand(t, c.env, slices.Concat(c.wrapper, args)...)
}

// output runs a command against a new broker and returns its stdout.
func (c toolchain) output(t testing.TB, args ...string) string {
	t.Helper()
	broker := brokertest.Start(t, brokertest.Options{})
	cmd := c.command(t, args...)
	cmd.Env = append(cmd.Env, "FIREMQ_URL="+broker.FireURL)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// checkTutorials runs each example that matches pattern with the command that program returns.
func (c toolchain) checkTutorials(t *testing.T, pattern string, program func(name string) []string) {
	want := map[string]string{
		"hello":       " [x] Sent 'Hello World!'\n [x] Received 'Hello World!'\n",
		"work_queues": " [x] Done task 1\n [x] Done task 2\n [x] Done task 3\n",
	}
	files, err := filepath.Glob(filepath.Join(brokertest.Root(), "examples", pattern))
	if err != nil || len(files) != len(want) {
		t.Fatalf("%s matches %q (%v), want %d examples", pattern, files, err, len(want))
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
		if got := c.output(t, program(name)...); got != want[name] {
			t.Errorf("%s printed\n%s\nwant\n%s", name, got, want[name])
		}
	}
}

// checkReadme follows the README in a copy of the package outside the checkout. Its code blocks are
// the given files, then the commands, then their last output.
func (c toolchain) checkReadme(t *testing.T, files ...string) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	home := t.TempDir()
	for _, sdk := range []string{"c", c.sdk} {
		source := os.DirFS(filepath.Join(brokertest.Root(), "sdk", sdk))
		check(os.CopyFS(filepath.Join(home, "firemq", "sdk", sdk), source))
	}
	installed := filepath.Join(home, "firemq", "sdk", c.sdk)
	check(c.command(t, "cmp", "LICENSE", filepath.Join(installed, "LICENSE")).Run())
	readme, err := os.ReadFile(filepath.Join(installed, "README.md"))
	check(err)
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(readme), -1)
	if len(blocks) != len(files)+2 {
		t.Fatalf("the README has %d code blocks, want %d", len(blocks), len(files)+2)
	}
	for i, name := range files {
		file := filepath.Join(home, "project", name)
		check(os.MkdirAll(filepath.Dir(file), 0o700))
		check(os.WriteFile(file, []byte(blocks[i][1]), 0o600))
	}
	// FIREMQ_BUILD_DIR saves a release build of the C library.
	built := filepath.Join(brokertest.Root(), ".cache", "c", "lib")
	out := c.output(t, "env", "-u", "FIREMQ_LIBRARY", "HOME="+home, "FIREMQ_BUILD_DIR="+built,
		"sh", "-ec", "cd ~/project\n"+blocks[len(files)][1])
	if want := blocks[len(files)+1][1]; !strings.HasSuffix("\n"+out, "\n"+want) {
		t.Errorf("the README's commands printed\n%s\nwant\n%s", out, want)
	}
}

// measureMemory runs a program that prints its resident bytes after each 100,000 messages. A leak
// of the smallest allocation, 32 bytes, per message would add 22 MB after the warm-up.
func (c toolchain) measureMemory(b *testing.B, program ...string) {
	var megabytes []float64
	for _, line := range strings.Fields(c.output(b, program...)) {
		resident, err := strconv.ParseFloat(line, 64)
		if err != nil {
			b.Fatal(err)
		}
		megabytes = append(megabytes, resident/1e6)
	}
	b.Logf("resident MB: %.1f", megabytes)
	if len(megabytes) != 10 {
		b.Fatal("want 10 samples")
	}
	growth := megabytes[9] - megabytes[2]
	b.ReportMetric(growth, "MB-growth")
	if growth > 10 {
		b.Errorf("memory grew by %.1f MB after the first 300,000 messages, want at most 10", growth)
	}
}
