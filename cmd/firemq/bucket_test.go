package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/server"
)

func fileURL(dir string) string { return "file:///" + strings.TrimPrefix(filepath.ToSlash(dir), "/") }

// expect runs a command line, checks its status and a part of its output, and returns standard output.
func expect(t *testing.T, status int, want string, args ...string) string {
	t.Helper()
	r := runWith(t.Context(), nil, "", args...)
	if r.status != status || !strings.Contains(r.out+r.err, want) {
		t.Fatalf("%q: got %+v, want status %d and %q", args, r, status, want)
	}
	return r.out
}

// withBucketBroker runs a broker that writes points only at its start, at its stop and on request.
func withBucketBroker(t *testing.T, data, url string, use func(ctl func(args ...string))) {
	s := must.Get(server.Start(t.Context(), server.Options{
		AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Data: data, Bucket: server.BucketOptions{URL: url, Interval: time.Hour},
	}))(t)
	defer func() { must.Succeed(t, s.Shutdown(t.Context())) }()
	use(func(args ...string) {
		t.Helper()
		expect(t, exitOK, "", append([]string{"ctl", "--url", "http://" + s.HTTPAddr().String()}, args...)...)
	})
}

func listedPoints(t *testing.T, url string) []pointJSON {
	var list struct{ Points []pointJSON }
	must.Succeed(t, json.Unmarshal([]byte(expect(t, exitOK, "", "bucket", "list", url, "--json")), &list))
	return list.Points
}

func TestBucketCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	dir := t.TempDir()
	url := fileURL(dir)
	objects := func() []string { return must.Get(filepath.Glob(filepath.Join(dir, "data", "*")))(t) }
	var full pointJSON
	var fullObjects []string
	withBucketBroker(t, "original", url, func(ctl func(...string)) {
		ctl("declare-queue", "orders")
		ctl("publish", "", "orders", "one")
		ctl("bucket", "sync")
		listed := listedPoints(t, url)
		full, fullObjects = listed[len(listed)-1], objects()
		ctl("purge", "orders")
		ctl("bucket", "sync")
		ctl("backup", "backup.tar")
	})

	t.Run("restore", func(t *testing.T) {
		before := listedPoints(t, url)
		for _, p := range before {
			expect(t, exitOK, p.Writer+"  "+p.Time, "bucket", "list", url, "--all")
			expect(t, exitOK, "the point of "+p.Time, "restore", url, "--data", t.TempDir(), "--at", p.Time)
		}
		expect(t, exitOK, "1 queue and 1 message.\nThe bucket was not changed", "restore", url, "--data", "full", "--at", full.Time, "--writer", full.Writer)
		expect(t, exitOK, "1 queue and 0 messages", "restore", url, "--data", "newest", "--if-empty")
		expect(t, exitOK, "check its time zone", "restore", url, "--data", "future", "--at", "2999-01-01T00:00:00Z")
		expect(t, exitFailure, "not empty", "restore", url, "--data", "full", "--take-over")
		expect(t, exitFailure, "was not restored", "restore", url, "--data", "none", "--at", "24h", "--if-empty")
		expect(t, exitFailure, "was not restored", "restore", url, "--data", "none", "--writer", "unknown", "--if-empty")
		interrupted, cancel := context.WithCancel(t.Context())
		cancel()
		r := runWith(interrupted, nil, "", "restore", url, "--data", "none", "--if-empty")
		if _, err := os.Stat("none"); err == nil || r.status != exitFailure {
			t.Errorf("an interrupted restore gave %+v, and its directory %v", r, err)
		}
		if !slices.Equal(before, listedPoints(t, url)) {
			t.Error("the bucket has changed")
		}
	})
	t.Run("archive", func(t *testing.T) {
		expect(t, exitOK, "Restored 1 queue", "restore", "backup.tar", "--data", "extracted", "--if-empty")
		expect(t, exitOK, "already has data", "restore", "absent.tar", "--data", "extracted", "--if-empty")
	})
	t.Run("settings", func(t *testing.T) {
		must.Succeed(t, os.WriteFile("other.toml", fmt.Appendf(nil, "[bucket]\nurl = %q\n", url), 0o600))
		want := expect(t, exitOK, full.Writer, "bucket", "list", "--config", "other.toml")
		if r := runWith(t.Context(), map[string]string{"FIREMQ_BUCKET": url}, "", "bucket", "list"); r.out != want {
			t.Errorf("with FIREMQ_BUCKET: got %+v, want %q", r, want)
		}
		expect(t, exitOK, "no restore points", "bucket", "list", fileURL(t.TempDir()), "--config", "other.toml")
	})
	t.Run("take over", func(t *testing.T) {
		clone := t.TempDir()
		must.Succeed(t, os.CopyFS(clone, os.DirFS(dir)))
		expect(t, exitOK, "now owns", "restore", fileURL(clone), "--data", "owner", "--take-over")
		withBucketBroker(t, "owner", fileURL(clone), func(ctl func(...string)) { ctl("bucket", "sync") })
	})
	t.Run("verify", func(t *testing.T) {
		expect(t, exitOK, "No damage.", "bucket", "verify", url)
		later := slices.DeleteFunc(objects(), func(name string) bool { return slices.Contains(fullObjects, name) })
		for _, name := range later {
			must.Succeed(t, os.WriteFile(name, make([]byte, must.Get(os.Stat(name))(t).Size()), 0o600))
		}
		expect(t, exitOK, "the sizes of", "bucket", "verify", url, "--quick")
		for _, name := range later { // the client would retry a wrong checksum for seconds
			must.Succeed(t, os.Remove(name))
		}
		expect(t, exitOK, "Checked 1 point ", "bucket", "verify", url, "--at", full.Time)
		expect(t, exitFailure, "the point is damaged", "bucket", "verify", url, "--writer", full.Writer)
		expect(t, exitFailure, "newest intact point is --at "+full.Time, "bucket", "verify", url)
		expect(t, exitFailure, `"newest_intact":{"time":"`+full.Time, "bucket", "verify", url, "--json")
		base := must.Get(filepath.Glob(filepath.Join(dir, "points", "*")))(t)[0]
		must.Succeed(t, os.Remove(base))
		expect(t, exitFailure, "POINTS\n"+full.Writer, "bucket", "verify", url)
		expect(t, exitFailure, "no point is intact", "bucket", "verify", url, "--quick")
	})
}

func TestBucketCommandsWithoutPoints(t *testing.T) {
	used := t.TempDir()
	must.Succeed(t, os.WriteFile(filepath.Join(used, "file"), nil, 0o600))
	empty, unreadable := fileURL(t.TempDir()), fileURL(filepath.Join(used, "file"))
	data := filepath.Join(t.TempDir(), "data")
	expect(t, exitOK, "new installation", "restore", empty, "--data", data, "--if-empty", "--take-over")
	expect(t, exitOK, "already has data", "restore", unreadable, "--data", used, "--if-empty")
	expect(t, exitFailure, "cannot read", "restore", unreadable, "--data", data, "--if-empty")
	expect(t, exitFailure, "was not restored", "restore", empty, "--data", data)
	expect(t, exitFailure, "was not restored", "restore", empty, "--data", data, "--if-empty", "--at", "1m")
	expect(t, exitFailure, "was not restored", "restore", empty, "--data", data, "--if-empty", "--writer", "a")
	expect(t, exitFailure, "cannot verify", "bucket", "verify", empty)
	expect(t, exitOK, `"points":[]`, "bucket", "list", empty, "--json")
	expect(t, exitUsage, "no bucket is configured", "bucket", "list")
	expect(t, exitUsage, "differ", "bucket", "list", empty, "--bucket", unreadable)
	expect(t, exitUsage, "--data is required", "restore", empty)
	expect(t, exitUsage, "has no zone", "restore", empty, "--data", data, "--at", "2027-01-05 09:30:00")
	for _, flag := range []string{"--at=1m", "--writer=a", "--take-over", "--bucket-region=a", "--config=a"} {
		expect(t, exitUsage, "does not apply to an archive", "restore", "backup.tar", "--data", data, flag)
	}
	if _, err := os.Stat(data); err == nil {
		t.Error("the data directory was created")
	}
}

func TestBrokerRefusesAnUnfinishedRestore(t *testing.T) {
	data := t.TempDir()
	err := backup.Fill(data, func(*backup.Target) error {
		_, err := server.Start(t.Context(), server.Options{Data: data})
		return err
	})
	if !strings.Contains(fmt.Sprint(err), "run firemq restore again") {
		t.Errorf("got the error %v", err)
	}
}

func TestPastTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // its clock starts in the year 2000
		for text, want := range map[string]string{
			"2027-01-05T09:30:00.120Z":  "2027-01-05T09:30:00.120Z",
			"2027-01-05 10:30:00+01:00": "2027-01-05T09:30:00.000Z",
			"1h30m":                     "1999-12-31T22:30:00.000Z",
			"15m ago":                   "1999-12-31T23:45:00.000Z",
			"-15m":                      "",
			"15":                        "",
			"":                          "",
			"2027-01-05":                "",
			"0001-01-01T00:00:00Z":      "",
		} {
			var at pastTime
			err := at.Set(text)
			if (err != nil) != (want == "") || err == nil && pointTime(at.Time) != want {
				t.Errorf("%q: got %s and %v, want %q", text, at.Time, err, want)
			}
		}
	})
}

func TestRangesOfADayWithTwoWriters(t *testing.T) {
	var ids []points.ID
	for i := range int64(8640) {
		ids = append(ids, points.ID{Sequence: i, Writer: []string{"a", "b"}[i%2], Time: time.Unix(10*i, 0)})
	}
	var out strings.Builder
	must.Succeed(t, printRanges(&out, ids, func(id points.ID) bool { return id.Sequence != 6 }))
	want := `WRITER  FROM                      TO                        POINTS
a       1970-01-01T00:00:00.000Z  1970-01-01T00:00:40.000Z  3
b       1970-01-01T00:00:10.000Z  1970-01-01T23:59:50.000Z  4320
a       1970-01-01T00:01:20.000Z  1970-01-01T23:59:40.000Z  4316
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
