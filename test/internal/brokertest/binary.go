package brokertest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/vfs"
)

// Root is the top folder of the repository.
func Root() string { return root }

// root is found from the directory in which a test starts. With -trimpath, the binary does not know
// where its source is.
var root = func() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "test", "go.mod")); err == nil {
			return dir
		}
	}
	return "."
}()

// Need skips the test unless a file that "make deps" installs is there, or fails it when
// FIREMQ_REQUIRE_CLIENTS is set, as every CI job does. The path is from the top folder, or absolute.
func Need(t testing.TB, path ...string) string {
	t.Helper()
	file := filepath.Join(path...)
	if !filepath.IsAbs(file) {
		file = filepath.Join(Root(), file)
	}
	if _, err := os.Stat(file); err != nil {
		if os.Getenv("FIREMQ_REQUIRE_CLIENTS") != "" {
			t.Fatalf("not installed, run make deps: %v", err)
		}
		t.Skipf("not installed, run make deps: %v", err)
	}
	return file
}

var build = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("FIREMQ_BIN"); bin != "" {
		return filepath.Abs(bin)
	}
	return compile(Root(), "")
})

// builtPath is the common prefix of the binaries that this process builds.
func builtPath() string {
	return filepath.Join(Root(), ".cache", "test", "firemq-"+strconv.Itoa(os.Getpid()))
}

func compile(source, suffix string, flags ...string) (string, error) {
	bin := builtPath() + suffix
	cmd := exec.Command("go", slices.Concat([]string{"build", "-o", bin}, flags, []string{"./cmd/firemq"})...)
	cmd.Dir = source
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build firemq: %w\n%s", err, out)
	}
	return bin, nil
}

// compileWith builds the binary as if the files, given by their paths, had this content.
func compileWith(source, suffix string, files map[string]string) (string, error) {
	dir, err := os.MkdirTemp("", "overlay")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	replace := map[string]string{}
	for path, text := range files {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlay, list, 0o600); err != nil {
		return "", err
	}
	return compile(source, suffix, "-overlay="+overlay)
}

// BuildWith returns a binary in which the source files with these paths have the given content. It
// lasts until the test ends, and only one may exist at a time.
func BuildWith(t testing.TB, files map[string]string) string {
	t.Helper()
	bin := must.Get(compileWith(Root(), "-changed", files))(t)
	t.Cleanup(func() { os.Remove(bin) })
	return bin
}

// Binary is the path of the firemq binary: FIREMQ_BIN, or else one built once for the test process.
// Main removes the built one.
func Binary(t testing.TB) string {
	t.Helper()
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

// Main is what a package's TestMain calls with m.Run: it runs the tests, stops the shared broker, removes the binary
// that Binary built and, as leak.Main, fails what leaves something behind.
func Main(run func() int) int {
	ports.Share(filepath.Join(Root(), ".cache", "test", "ports")) // packages run at the same time
	return leak.Main(func() int {
		code := run()
		if shared != nil {
			if err := shared.stop(); err != nil {
				fmt.Fprintln(os.Stderr, "stop the shared broker:", err)
				code = max(code, 1)
			}
		}
		os.Remove(builtPath())
		os.Remove(builtPath() + "-clock")
		return code
	})
}

// KeepTempDirOnDisk precedes Main in a package with migrations, which refuse a data directory in memory.
func KeepTempDirOnDisk() {
	if vfs.IsVolatile(os.TempDir()) {
		os.Setenv("TMPDIR", "/var/tmp")
	}
}

// Result is how a command ended.
type Result struct {
	Stdout, Stderr string
	Code           int // exit status; -1 when a signal ended it
}

// Run runs a command of the binary to its end, for a minute at most, with env added to the
// environment and stdin as its input.
func Run(t testing.TB, stdin string, env []string, args ...string) Result {
	t.Helper()
	return RunBinary(t, Binary(t), stdin, env, args...)
}

// RunBinary is Run for another binary, such as that of an earlier release.
func RunBinary(t testing.TB, binary, stdin string, env []string, args ...string) Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Dir, cmd.Env = os.TempDir(), append(environ(), env...)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.SysProcAttr = harness.DieWithParent(syscall.SIGKILL)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	if ctx.Err() != nil {
		t.Fatalf("firemq %s did not end in a minute\n%s%s", strings.Join(args, " "), &out, &errs)
	}
	if _, ok := errors.AsType[*exec.ExitError](err); err != nil && !ok {
		t.Fatalf("run firemq %s: %v", strings.Join(args, " "), err)
	}
	return Result{Stdout: out.String(), Stderr: errs.String(), Code: cmd.ProcessState.ExitCode()}
}

// environ is the environment without the settings that firemq would take from it.
func environ() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "FIREMQ_") })
}
