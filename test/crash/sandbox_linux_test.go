package crash

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// A sandbox or an unusual file system refuses each call that only makes the broker faster.
func TestInteropOptionalSystemCalls(t *testing.T) {
	const calls = "fallocate,sync_file_range,fadvise64,mincore,timerfd_create,getcpu"
	for _, code := range []string{"ENOSYS", "EACCES"} {
		t.Run(code, func(t *testing.T) {
			o := brokertest.Options{Data: t.TempDir(), Flags: []string{"--default-user", "admin", "--default-pass", "secret"}}
			// With --daemonize, the broker stays the test's child and gets its signals.
			o.Host.Prefix = []string{
				"strace", "--daemonize", "--follow-forks", "--output=" + os.DevNull, "--trace=" + calls, "--inject=" + calls + ":error=" + code,
			}
			s := &session{t: t, data: o.Data, Broker: brokertest.Start(t, o)}
			s.use("")
			s.declare("orders", nil)
			s.publish("orders", "first")
			for range 3 { // large commits make the journal preallocate
				s.roll()
			}
			if strings.Contains(s.Output(), "prepare journal segment") {
				t.Errorf("the journal has no file for its next segment:\n%s", s.Output())
			}
			s.Crash(t)

			s.use("")
			s.expect("orders", "first")
			large := string(make([]byte, 32<<20))
			s.expect("bulk", large, large, large)
			s.expectNoLoss()
		})
	}
}
