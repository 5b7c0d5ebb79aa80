package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/must"
)

func TestFollowerTestsAccessEveryMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "bucket")
		url := "file:///" + strings.TrimPrefix(filepath.ToSlash(dir), "/")
		s := &Server{opt: Options{Data: t.TempDir(), Bucket: BucketOptions{URL: url}}, log: slog.New(slog.DiscardHandler)}
		s.current.Store(new(instance))
		c := must.Get(openContinuousBackup(s))(t)
		defer c.client.Close()
		go c.watchAccess(t.Context())
		time.Sleep(150 * time.Second)
		if lists := c.client.Stats().Lists; lists != 3 || c.accessFailure() != "" {
			t.Errorf("%d listings with the error %q, want 3 without one", lists, c.accessFailure())
		}
		must.Succeed(t, os.WriteFile(dir, nil, 0o600))
		time.Sleep(time.Minute)
		if c.accessFailure() == "" {
			t.Error("a file passes for the bucket's directory")
		}
	})
}
