package conformance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	dartDriver  = ".cache/bin/dart-driver"
	dartLibrary = "FIREMQ_LIBRARY=.cache/c/lib/libfiremq.so"
)

func dartToolchain(t testing.TB) toolchain {
	t.Helper()
	brokertest.Need(t, dartDriver)
	bin := filepath.Dir(brokertest.Need(t, ".cache", "dart", "bin", "dart"))
	brokertest.Need(t, ".cache", "c", "lib", "libfiremq.so")
	// env looks commands up in the new PATH, which exec.Command would not.
	return toolchain{sdk: "dart", wrapper: []string{"env"}, env: []string{
		"PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH"),
		dartLibrary,
		"BOT=true", // disables telemetry
	}}
}

// The transports are the Rust SDK's, so CI runs only the one that also needs the caFile option.
func TestInteropDartConformance(t *testing.T) {
	t.Parallel()
	dartToolchain(t)
	suite(t, dartLibrary+" exec "+dartDriver, "fires")
}

func TestInteropDartFailover(t *testing.T) {
	dartToolchain(t)
	checkHostListFailover(t, "env", dartLibrary, dartDriver)
}

func TestInteropDartClient(t *testing.T) {
	out := dartToolchain(t).output(t, "dart", "sdk/dart/test/client_test.dart")
	if !strings.HasSuffix(out, "\npassed\n") {
		t.Errorf("the tests ended early:\n%s", out)
	}
}

func TestInteropDartMissingLibrary(t *testing.T) {
	cmd := dartToolchain(t).command(t, "FIREMQ_LIBRARY=/missing/libfiremq.so", dartDriver)
	cmd.Stdin = strings.NewReader(`{"id": 1, "op": "info"}`)
	out, err := cmd.CombinedOutput()
	for _, want := range []string{"/missing/libfiremq.so", "set FIREMQ_LIBRARY"} {
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("got %v and\n%s\nwant a failure with %q", err, out, want)
		}
	}
}

func TestInteropDartTutorials(t *testing.T) {
	dartToolchain(t).checkTutorials(t, "dart/*.dart", func(name string) []string {
		return []string{"dart", "examples/dart/" + name + ".dart"}
	})
}

func TestInteropDartReadme(t *testing.T) {
	dartToolchain(t).checkReadme(t, "pubspec.yaml", "main.dart")
}

func BenchmarkDartMemory(b *testing.B) {
	library := brokertest.Need(b, ".cache", "c-release", "lib", "libfiremq.so")
	program := brokertest.Need(b, ".cache", "bin", "dart-memory")
	// By default, about 30 MB of garbage accumulates before the first major collection.
	const smallHeap = "DART_VM_OPTIONS=--old_gen_heap_size=12"
	dartToolchain(b).measureMemory(b, smallHeap, "FIREMQ_LIBRARY="+library, program)
}
