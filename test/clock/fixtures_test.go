//go:build linux

package clock

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// The fixtures are never rewritten, so their tests must not depend on the date.
func TestInteropFixturesOpenInTenYears(t *testing.T) {
	clock := brokertest.NewClock(t)
	clock.Set(10 * 365 * 24 * time.Hour)
	cmd := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-vet=off",
		"-run=Opens?Whole|OfFormat|OfThePreviousRelease", "../crash", "../kafka", "../mqttstomp", "../cluster")
	cmd.Env = append(os.Environ(), "FIREMQ_BIN="+clock.Binary, clock.Env)
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "no tests to run") {
		t.Errorf("%v\n%s", err, out)
	}
}
