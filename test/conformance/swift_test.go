package conformance

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

const (
	swiftWrapper = "sdk/swift/in-root.sh"
	swiftBuilt   = ".cache/swift/sdk/debug/"
)

func swiftToolchain(t testing.TB) toolchain {
	t.Helper()
	if os.Getenv("FIREMQ_TEST_SWIFT") == "" {
		t.Skip("run make test-swift")
	}
	// SwiftPM leaves files in TMPDIR. This one is removed after the test, and holds its other
	// temporary directories, which the wrapper must mount.
	temporary := "TMPDIR=" + filepath.Dir(t.TempDir())
	return toolchain{sdk: "swift", env: []string{temporary}, wrapper: []string{swiftWrapper}}
}

func TestInteropSwiftConformance(t *testing.T) {
	swiftToolchain(t)
	const driver = "exec " + swiftWrapper + " " + swiftBuilt + "driver"
	t.Run("single", func(t *testing.T) { suite(t, driver, "fire,wss") })
	t.Run("cluster", func(t *testing.T) { suite(t, driver, "fires", "--cluster") })
}

func TestInteropSwiftFailover(t *testing.T) {
	swiftToolchain(t)
	checkHostListFailover(t, swiftWrapper, swiftBuilt+"driver")
}

func TestInteropSwiftClient(t *testing.T) {
	out := swiftToolchain(t).output(t, "swift", "test", "--skip-build",
		"--package-path", "sdk/swift", "--scratch-path", ".cache/swift/sdk")
	if !regexp.MustCompile(`Executed [1-9]\d* tests, with 0 failures`).MatchString(out) {
		t.Errorf("no tests ran:\n%s", out)
	}
}

func TestInteropSwiftTutorials(t *testing.T) {
	swiftToolchain(t).checkTutorials(t, "swift-sdk/Sources/*", func(name string) []string {
		return []string{".cache/swift/examples/debug/" + name}
	})
}

func TestInteropSwiftReadme(t *testing.T) {
	swiftToolchain(t).checkReadme(t, "Package.swift", "Sources/main.swift")
}

func BenchmarkSwiftMemory(b *testing.B) {
	swiftToolchain(b).measureMemory(b, "env", "LD_LIBRARY_PATH=.cache/c-release/lib", swiftBuilt+"memory")
}
