//go:build unix

package bucket_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestFollowerReportsWrongKey(t *testing.T) {
	t.Parallel()
	const wrongKey = "an-outdated-secret"
	_, store := listen(t)
	cluster := brokertest.StartCluster(t, backedUp(t, store, "1h"))
	leader := cluster.Leader(t)
	follower := cluster.Followers(t)[0]
	reported := func() bool {
		return slices.Equal(findings(t, leader, "cluster-node-bucket-failing"), []string{"firemq@" + follower.Name})
	}

	file := filepath.Join(t.TempDir(), "key")
	must.Succeed(t, os.WriteFile(file, []byte(wrongKey), 0o600))
	env := slices.DeleteFunc(slices.Clone(follower.Options.Env), func(v string) bool { return strings.Contains(v, "SECRET_KEY") })
	follower.Options.Env = append(env, "FIREMQ_BUCKET_SECRET_KEY_FILE="+file)
	follower.Crash(t)
	must.Eventually(t, "the leader reports the follower", reported)
	shown := leader.API.Call(t, "GET", "/api/health/report", nil) + follower.Output()
	if strings.Contains(shown, wrongKey) || !strings.Contains(shown, "SignatureDoesNotMatch") {
		t.Errorf("want the cause without the key:\n%s", shown)
	}

	for _, key := range []string{store.SecretKey, wrongKey} {
		must.Succeed(t, os.WriteFile(file, []byte(key), 0o600))
		must.Succeed(t, follower.Signal(syscall.SIGHUP))
		must.Eventually(t, "the finding follows the reload", func() bool { return reported() == (key == wrongKey) })
	}
}
