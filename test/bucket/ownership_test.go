package bucket_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// newDirectoryRig has a bucket in a directory, and brokers that notice each other within a second.
func newDirectoryRig(t *testing.T) (r *toolsRig, b *brokertest.Broker, dir string) {
	r, _ = newToolsRig(t, true)
	dir = filepath.Join(t.TempDir(), "bucket")
	r.useDirectory(dir)
	return r, r.startOn(t.TempDir()), dir
}

func (r *toolsRig) useDirectory(dir string) {
	r.store.URL = "file:///" + strings.TrimPrefix(filepath.ToSlash(dir), "/")
}

func (r *toolsRig) startOn(data string) *brokertest.Broker {
	o := backedUp(r, r.store, "100ms")
	o.Data = data
	return brokertest.Start(r, o)
}

func (r *toolsRig) copyOf(dir string) string {
	clone := r.TempDir()
	must.Succeed(r, os.CopyFS(clone, os.DirFS(dir)))
	return clone
}

func (r *toolsRig) awaitFinding(b *brokertest.Broker, code string) {
	r.Helper()
	must.Eventually(r, "the finding "+code, func() bool { return len(findings(r, b, code)) > 0 })
}

func TestCloneThatStartsFirstSeesTheOriginal(t *testing.T) {
	r, original, _ := newDirectoryRig(t)
	r.offload(original)
	original.Stop(t)
	clone := r.startOn(r.copyOf(original.Options.Data))
	syncPoint(t, clone)
	original.Start(t)
	r.awaitFinding(clone, "bucket-conflict")
	r.awaitFinding(original, "bucket-conflict")

	clone.Stop(t)
	r.run(0, "", original.Options.Data, "ctl", "bucket", "take-over", "--yes")
	syncPoint(t, original)
	wantMessages(t, original, 0, r.count, r.count)
}

func TestTakeOverByAnEmptyBrokerNamesTheStreams(t *testing.T) {
	r, original, _ := newDirectoryRig(t)
	r.offload(original)
	original.Stop(t)
	empty := r.startOn(t.TempDir())
	r.run(1, `stream "events" in vhost "/" (0.5 MiB)`, empty.Options.Data, "ctl", "bucket", "take-over", "--yes")
	r.awaitFinding(empty, "bucket-guest")
	empty.AwaitLog(t, "take-over.*completed=false")
	r.run(0, "", empty.Options.Data, "ctl", "bucket", "take-over", "--yes", "--discard-offloaded")
	empty.AwaitLog(t, "gives up messages.*events")
	syncPoint(t, empty)
}

func TestTakeOverBesideARunningBroker(t *testing.T) {
	r, original, _ := newDirectoryRig(t)
	r.offload(original)
	data := t.TempDir()
	r.run(1, "another broker is running", data, "restore", r.store.URL, "--take-over")
	syncPoint(t, original)

	r.run(0, "Restored", data, "restore", r.store.URL, "--take-over", "--force")
	r.awaitFinding(original, "bucket-conflict")
	original.Kill()
	original.Start(t)
	r.publish(original)
	must.Eventually(t, "the backup and offloading continue", func() bool {
		s := status(t, original)
		return s.State == api.BucketConflict && s.Offload.Segments == 2
	})
	wantMessages(t, original, 0, r.count, r.count)
}

func TestOutdatedBucketIsRefused(t *testing.T) {
	r, b, old := newDirectoryRig(t)
	data := b.Options.Data
	r.offload(b)
	b.Stop(t)
	r.useDirectory(r.copyOf(old))
	current := r.store.URL
	b = r.startOn(data)
	syncPoint(t, b)
	b.Stop(t)

	objects := len(r.glob(old, "*/*"))
	r.useDirectory(old)
	b = r.startOn(data)
	r.run(1, current, data, "ctl", "bucket", "sync")
	r.awaitFinding(b, "offload-bucket-wrong")
	b.Stop(t)
	if got := len(r.glob(old, "*/*")); got != objects {
		t.Errorf("the old bucket has %d objects, want %d", got, objects)
	}
}

func TestUnmountedBucketIsRefused(t *testing.T) {
	r, b, dir := newDirectoryRig(t)
	syncPoint(t, b)
	b.Stop(t)
	must.Succeed(t, os.Rename(dir, dir+".unmounted"))
	b.Start(t)
	r.publish(b)
	r.run(1, "not mounted", b.Options.Data, "ctl", "bucket", "sync")
	must.Succeed(t, os.Rename(dir+".unmounted", dir)) // fails if the broker has created the directory
	r.awaitOffload(b)
}

func TestOffloadingKeepsTheLastIntactCopy(t *testing.T) {
	const count = 3000 // one segment that is too large for a pack, whose parts offloading would upload again
	r, options := newToolsRig(t, true)
	dir := t.TempDir()
	r.useDirectory(dir)
	options.Flags = backedUp(t, r.store, "1h").Flags
	b := brokertest.Start(t, options)
	syncPoint(t, b)
	r.run(0, "", options.Data, "ctl", "declare-queue", "jobs")
	r.run(0, "", options.Data, "ctl", "declare-queue", "events", "--arg=x-queue-type=stream", "--arg=x-stream-max-segment-size-bytes=5000000")
	p := &publisher{channel: channel(t, b)}
	must.Succeed(t, p.channel.Tx())
	must.Succeed(t, p.publish(count))
	syncPoint(t, b)
	for _, name := range r.glob(dir, "data/*") {
		if content := must.Get(os.ReadFile(name))(t); len(content) > 4<<20 {
			clear(content[1<<20:][:4096])
			must.Succeed(t, os.WriteFile(name, content, 0o600))
		}
	}
	r.run(0, "", options.Data, "ctl", "set-policy", "cold", "^events$", `{"local-retention-bytes":0}`)
	must.Eventually(t, "the segment is offloaded", func() bool { return syncPoint(t, b).Offload.Segments == 1 })
	wantMessages(t, b, 0, count, count)
	b.AwaitLog(t, "damaged, and are uploaded again")
}
