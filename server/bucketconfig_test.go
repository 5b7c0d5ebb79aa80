package server

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

func init() {
	names := sampleSet{good: []sample{{"a", ""}, {"b", ""}}}
	maps.Copy(samples, map[string]sampleSet{
		"bucket":             {good: []sample{{"s3://acme/mq", ""}, {"s3://acme", ""}}},
		"bucket-interval":    {good: []sample{{"100ms", ""}, {"1h", ""}}, bad: []sample{{"0", "between 100ms and 1h"}}},
		"bucket-keep":        {good: []sample{{"1h", ""}, {"168h", ""}}, bad: []sample{{"24", "between 1h"}}},
		"bucket-cache":       {good: []sample{{"1MiB", ""}, {"2GiB", ""}}, bad: []sample{{"64", "at least 1MiB"}}},
		"bucket-credentials": {good: []sample{{"role", ""}, {"static", ""}}, bad: []sample{{"iam", "static, role"}}},

		"bucket-offload-check": {good: []sample{{"size", ""}, {"content", ""}}, bad: []sample{{"none", "content"}}},
		"bucket-ownership":     {good: []sample{{"lenient", ""}, {"strict", ""}}, bad: []sample{{"off", "strict"}}},

		"bucket-addressing": {good: []sample{{"virtual", ""}, {"path", ""}}, bad: []sample{{"dns", "virtual"}}},
		"bucket-timeout":    {good: []sample{{"30s", ""}, {"1s", ""}}, bad: []sample{{"11m", "between"}}},
		"bucket-retry-time": {good: []sample{{"30s", ""}, {"1s", ""}}, bad: []sample{{"25h", "between"}}},

		"bucket-endpoint": names, "bucket-region": names, "bucket-ca-file": names, "bucket-kms-key": names,
		"bucket-access-key": names, "bucket-secret-key": names, "bucket-session-token": names,
		"no-links": boolSamples,
	})
	companions["bucket"] = map[string]string{
		"bucket-region": "eu-west-1", "bucket-access-key": "a", "bucket-secret-key": "b", "ephemeral": "false",
	}
}

// bucketEnvironment is that of a shell in which the bucket commands are used.
var bucketEnvironment = environment(
	"FIREMQ_BUCKET_ENDPOINT", "http://127.0.0.1:1", "FIREMQ_BUCKET_ACCESS_KEY", "HUSH1",
	"FIREMQ_BUCKET_SECRET_KEY", "HUSH2", "FIREMQ_BUCKET_SESSION_TOKEN", "HUSH3")

func TestBucketSettings(t *testing.T) {
	type flags = map[string]string
	root := t.TempDir()
	data, rootURL := filepath.Join(root, "data"), "file:///"+strings.TrimPrefix(filepath.ToSlash(root), "/")
	node := clusterCompanions("bucket")
	node["bucket"] = rootURL
	for _, c := range []struct {
		flags        flags
		err, warning string
	}{
		{flags{}, "", ""},
		{flags{"ephemeral": "true"}, "", ""},
		{flags{"bucket": "s3://acme/mq"}, "", ""},
		{flags{"bucket": "s3://acme/mq", "ephemeral": "true"}, "needs a data directory", ""},
		{flags{"bucket": "s3://acme/mq", "bucket-secret-key": ""}, "needs credentials", ""},
		{flags{"bucket": "s3://HUSH4:HUSH/5@acme/mq"}, "bucket", ""},
		{flags{"bucket": "s3://acme/mq?secret=HUSH4"}, "bucket", ""},
		{flags{"bucket": "s3://acme", "bucket-endpoint": "https://HUSH4:HUSH5@127.0.0.1:1"}, "endpoint", ""},
		{flags{"bucket-endpoint": "HUSH4:HUSH5@127.0.0.1:1"}, "", "also set --bucket"},
		{flags{"bucket-keep": "48h"}, "", "also set --bucket"},
		{flags{"data": data, "bucket": rootURL + "/data-backup"}, "", ""},
		{flags{"data": data, "bucket": rootURL + "/data/backup"}, "must not contain each other", ""},
		{flags{"data": data, "bucket": rootURL + "/data/"}, "must not contain each other", ""},
		{flags{"data": data, "bucket": rootURL}, "must not contain each other", ""},
		{node, "", "same shared directory"},
	} {
		from := Sources{Flags: c.flags}
		if !strings.HasPrefix(c.flags["bucket"], "file:") {
			from.Env = bucketEnvironment
		}
		config, err := Review(from)
		if (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
			t.Errorf("%v: error %v, want %q", c.flags, err, c.err)
		}
		warnings := strings.Join(config.Warnings, "\n")
		if (warnings == "") != (c.warning == "") || !strings.Contains(warnings, c.warning) {
			t.Errorf("%v: warnings %q, want %q", c.flags, warnings, c.warning)
		}
		if strings.Contains(fmt.Sprint(err, warnings, config.Text()), "HUSH") {
			t.Errorf("%v: a secret is shown", c.flags)
		}
	}
}

func TestBucketKeysAreLive(t *testing.T) {
	running, err := Resolve(Sources{Flags: map[string]string{"bucket": "s3://acme/a"}, Env: bucketEnvironment})
	must.Succeed(t, err)
	next, err := Resolve(Sources{Env: bucketEnvironment, Flags: map[string]string{
		"bucket": "s3://acme/b", "bucket-access-key": "HUSH4", "bucket-secret-key": "HUSH5", "bucket-session-token": "",
	}})
	must.Succeed(t, err)
	changed, restart := running.Adopt(next)
	want := BucketOptions{
		URL: "s3://acme/a", Endpoint: "http://127.0.0.1:1", Credentials: "static", AccessKey: "HUSH4", SecretKey: "HUSH5",
		Interval: 10 * time.Second, Keep: 24 * time.Hour, Cache: 64 << 20,
		Addressing: "auto", Timeout: 10 * time.Second, RetryTime: 5 * time.Minute,
	}
	if running.Options.Bucket != want || len(restart) != 1 || strings.Contains(fmt.Sprint(changed), "HUSH") {
		t.Errorf("options %+v, changed %v, restart %v", running.Options.Bucket, changed, restart)
	}
}
