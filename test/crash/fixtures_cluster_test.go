package crash

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// openMember starts a cluster of one node, which never dials its own address.
func openMember(t *testing.T, data string) *session {
	secret := filepath.Join(t.TempDir(), "secret")
	must.Succeed(t, os.WriteFile(secret, []byte(strings.Repeat("s", 32)), 0o600))
	s := &session{t: t, data: data, Broker: brokertest.Start(t, brokertest.Options{Data: data, Flags: []string{
		"--node-name=a", "--cluster-listen=127.0.0.1:0", "--cluster-peers=a=127.0.0.1:1", "--cluster-secret-file", secret,
		"--cluster-election-timeout=1m", "--default-user=admin", "--default-pass=secret",
	}})}
	brokertest.AwaitLeader(t, s.API.As("admin", "secret"))
	s.use("")
	return s
}

func isMemberFormat(format string) bool { return format == "3" || format == "6" }

func newMember(t *testing.T) *session { return openMember(t, t.TempDir()) }

func TestFixturesOpenWholeInACluster(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"1-clean", "1-killed", "2-killed", "3-killed", "4-killed", "5-killed", "6-killed", "7-killed", "8-killed"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data, format := fixture(t, "format"+name), name[:1]
			if !isMemberFormat(format) {
				command(t, 0, data, "cluster", "init")
			}
			command(t, 0, data, "doctor")
			openMember(t, data).verifyFixture(format)
		})
	}
	for _, format := range []string{"3", "6"} {
		t.Run("recover "+format, func(t *testing.T) {
			data := fixture(t, "format"+format+"-killed")
			command(t, 0, data, "cluster", "recover", "--keep-offsets")
			openSession(t, data).verifyFixture(format)
		})
	}
}
