package bucket_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// toolsRound messages fill a segment of the stream "events".
const toolsRound = 300

// toolsRig runs commands on brokers that offload that stream. They write points only on request.
type toolsRig struct {
	*testing.T
	server *buckettest.Server
	store  bucket.Config
	count  int // messages
	trash  bool
}

// The two kinds of data directory.
const (
	complete = false // has all segments as files
	indexed  = true  // needs the bucket
)

// withAndWithoutTrash covers both ways in which node.json marks the index of offloaded segments.
func withAndWithoutTrash(t *testing.T, test func(t *testing.T, trash bool)) {
	t.Parallel()
	t.Run("default", func(t *testing.T) { test(t, true) })
	t.Run("no trash", func(t *testing.T) { test(t, false) })
}

func newToolsRig(t *testing.T, trash bool) (*toolsRig, brokertest.Options) {
	t.Parallel()
	server, store := listen(t)
	options := backedUp(t, store, "1h")
	if !trash {
		options.Flags = append(options.Flags, "--trash-keep", "0")
	}
	return &toolsRig{T: t, server: server, store: store, trash: trash}, options
}

func (r *toolsRig) publish(b *brokertest.Broker) {
	p := &publisher{channel: channel(r, b)}
	stream := amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500_000, "x-local-retention-bytes": 0}
	must.Get(p.channel.QueueDeclare("jobs", true, false, false, false, nil))(r)
	must.Get(p.channel.QueueDeclare("events", true, false, false, false, stream))(r)
	p.committed.Store(int64(r.count))
	must.Succeed(r, p.channel.Tx())
	must.Succeed(r, p.publish(toolsRound))
	r.count += toolsRound
}

// awaitOffload returns while the newest point still has the last offloaded segment as a file.
func (r *toolsRig) awaitOffload(b *brokertest.Broker) {
	must.Eventually(r, "a segment is offloaded", func() bool {
		syncPoint(r, b)
		var stream struct {
			Segments int `json:"offloaded_segments"`
		}
		b.API.Get(r, "/api/queues/%2F/events", &stream)
		return stream.Segments >= r.count/toolsRound
	})
}

func (r *toolsRig) offload(b *brokertest.Broker) {
	r.publish(b)
	r.awaitOffload(b)
}

// run checks the exit status and the output of a command on a data directory.
func (r *toolsRig) run(code int, text, data string, args ...string) {
	r.Helper()
	result := brokertest.Run(r, "", buckettest.Env(r.store), append(args, "--data", data)...)
	if result.Code != code || !strings.Contains(result.Stdout+result.Stderr, text) {
		r.Fatalf("firemq %s: %+v, want status %d and %q", args, result, code, text)
	}
}

func (r *toolsRig) wantFormat(data string, hasIndex bool) {
	r.Helper()
	want := `{"format":10}`
	switch {
	case r.trash && hasIndex:
		want = `{"format":13,"indexed":true,"trash":true}`
	case r.trash:
		want = `{"format":13,"trash":true}`
	case hasIndex:
		want = `{"format":11}`
	}
	if node := must.Get(os.ReadFile(filepath.Join(data, "node.json")))(r); strings.TrimSpace(string(node)) != want {
		r.Fatalf("node.json has %s, want %s", node, want)
	}
}

// wantWhole reads all messages of a stopped directory, which has the bucket only with an index.
func (r *toolsRig) wantWhole(data string, hasIndex bool) {
	r.Helper()
	r.wantFormat(data, hasIndex)
	o := brokertest.Options{Binary: r.previousBinary()}
	if hasIndex {
		o = backedUp(r, r.store, "1h")
	}
	o.Data = data
	b := brokertest.Start(r, o)
	wantMessages(r, b, 0, r.count, r.count)
	b.Kill()
}

// previousBinary returns "" with a trash, whose format no earlier release reads.
func (r *toolsRig) previousBinary() string {
	if r.trash {
		return ""
	}
	return os.Getenv("FIREMQ_PREVIOUS_BIN")
}

// archive returns a directory that is restored from an archive of b.
func (r *toolsRig) archive(b *brokertest.Broker, flags ...string) string {
	r.Helper()
	file, data := filepath.Join(r.TempDir(), "backup.tar"), r.TempDir()
	r.run(0, "Backup saved", b.Options.Data, append([]string{"ctl", "backup", file}, flags...)...)
	r.run(0, "Restored", data, "restore", file)
	return data
}

func (r *toolsRig) stopDuringHungArchive(b *brokertest.Broker) {
	r.server.SetFault(buckettest.Hang)
	defer r.server.SetFault(buckettest.Healthy)
	before := r.server.Stats().Gets
	client := brokertest.Spawn(r, exec.Command(brokertest.Binary(r), "ctl", "backup", "-", "--data", b.Options.Data))
	must.Eventually(r, "a download hangs", func() bool { return r.server.Stats().Gets > before })
	b.Stop(r)
	wantNoTimeout(r.T, b)
	if client.Wait(r) == 0 || strings.Contains(client.Output(), "no progress for") {
		r.Fatalf("the backup ended with %.300q", client.Output())
	}
}

func (r *toolsRig) glob(data, pattern string) []string {
	r.Helper()
	names := must.Get(filepath.Glob(filepath.Join(data, pattern)))(r)
	if len(names) == 0 {
		r.Fatalf("no file matches %s", pattern)
	}
	return names
}

func (r *toolsRig) damage(data, pattern string) {
	for _, name := range r.glob(data, pattern) {
		if content := must.Get(os.ReadFile(name))(r); len(content) > 0 {
			content[0] ^= 1
			must.Succeed(r, os.WriteFile(name, content, 0o600))
		}
	}
}

func TestToolsCopyOffloadedStreams(t *testing.T) {
	withAndWithoutTrash(t, testCopyOffloadedStreams)
}

func testCopyOffloadedStreams(t *testing.T, trash bool) {
	r, options := newToolsRig(t, trash)
	b := brokertest.Start(t, options)
	r.offload(b)
	syncPoint(t, b)
	r.wantWhole(r.archive(b), complete)
	r.wantWhole(r.archive(b, "--local-only"), indexed)
	r.wantWhole(restore(t, r.store, "--download"), complete)
	guest := t.TempDir()
	r.run(0, "A broker needs --bucket", guest, "restore", r.store.URL)
	r.wantWhole(guest, indexed)
	r.run(0, "", options.Data, "ctl", "bucket", "take-over", "--yes", "--force") // the guests have left markers
	firemq(t, r.store, "bucket", "verify", r.store.URL)

	file := filepath.Join(t.TempDir(), "backup.tar")
	r.server.SetFault(buckettest.CorruptGet)
	r.run(1, "backup failed", options.Data, "ctl", "backup", file)
	b.AwaitLog(t, "cannot read the offloaded segment")
	r.server.SetFault(buckettest.Healthy)
	if found, left := status(t, b).Offload.LostObjects, syncPoint(t, b).Offload.LostObjects; found != 1 || left != 0 {
		t.Errorf("the backup has reported %d objects, and %d remain after an intact download", found, left)
	}
	r.server.SetKeys("other", "keys", "")
	r.run(1, "--local-only", options.Data, "ctl", "backup", file)
	r.stopDuringHungArchive(b)
}

func TestToolsRebuildTheIndex(t *testing.T) {
	withAndWithoutTrash(t, testRebuildTheIndex)
}

func testRebuildTheIndex(t *testing.T, trash bool) {
	r, options := newToolsRig(t, trash)
	b, data, url := brokertest.Start(t, options), options.Data, r.store.URL
	head := filepath.Join(data, "streams", "offloaded.json")
	r.offload(b)
	outdated := must.Get(os.ReadFile(head))(t)
	r.offload(b)
	b.Kill()
	before := r.server.Stats()
	r.run(0, "2 stream segments", data, "doctor")
	if r.server.Stats() != before {
		t.Error("doctor has contacted the bucket")
	}
	r.run(1, "DAMAGE offloaded segment", data, "doctor", "--bucket", url+"-other")
	r.run(0, "Nothing was changed", data, "repair", "--bucket", url)
	r.run(1, "is intact", data, "repair", "--discard-offloaded")
	for _, damage := range []func(){
		func() { must.Succeed(t, os.WriteFile(head, outdated, 0o600)) },
		func() { must.Succeed(t, os.Remove(head)) },
		func() { r.damage(data, "streams/*.offloaded") },
	} {
		damage()
		r.run(1, "check the URL", data, "repair", "--bucket", url+"-other")
		r.run(0, "Dry run", data, "repair", "--bucket", url, "--dry-run")
		r.run(1, "missing", data, "doctor")
		r.run(0, "Repaired", data, "repair", "--bucket", url)
		r.run(0, "Checked the sizes", data, "doctor", "--bucket", url)
	}

	// A broker that runs without the segments writes points that lack them too.
	intact := time.Now().Format(time.RFC3339Nano)
	must.Succeed(t, os.Remove(head))
	r.run(1, "firemq repair", data, "cluster", "init")
	r.run(1, "--discard-offloaded", data, "repair")
	r.run(0, "are missing", data, "repair", "--discard-offloaded")
	b.Start(t)
	syncPoint(t, b)
	b.Stop(t)
	r.run(0, "segments added: 2", data, "repair", "--bucket", url, "--at", intact)
	r.wantWhole(data, indexed)
}

func TestToolsContinueAfterTheLossOfTheBucket(t *testing.T) {
	r, options := newToolsRig(t, true)
	b, data, file := brokertest.Start(t, options), options.Data, filepath.Join(t.TempDir(), "backup.tar")
	r.offload(b)
	b.Kill()
	r.store = r.server.Config("new")
	b.Options.Flags = backedUp(t, r.store, "1h").Flags
	b.Start(t)
	r.run(1, "--local-only", data, "ctl", "backup", file)
	r.run(1, "lacks this broker's offloaded messages", data, "ctl", "bucket", "take-over", "--yes")
	r.run(0, "", data, "ctl", "bucket", "take-over", "--yes", "--discard-offloaded")
	r.run(1, "acknowledge-losses", data, "ctl", "backup", file)
	r.run(1, "DAMAGE offloaded segment", data, "bucket", "verify", r.store.URL)
	r.run(0, "", data, "ctl", "acknowledge-losses")
	syncPoint(t, b)
	r.run(0, "No damage", data, "bucket", "verify", r.store.URL)
	r.run(0, "Backup saved", data, "ctl", "backup", file)
	for _, source := range [][]string{{"restore", file}, {"restore", r.store.URL, "--download"}} {
		restored := t.TempDir()
		r.run(1, "skips the damaged records", restored, source...)
		ch := channel(t, brokertest.Start(t, brokertest.Options{Data: restored}))
		must.Succeed(t, ch.Qos(1, 0, false))
		must.Receive(t, must.Get(ch.Consume("events", "", false, false, false, false, amqp.Table{"x-stream-offset": "first"}))(t))
	}
}

func (r *toolsRig) wantVersion(b *brokertest.Broker, version string) {
	r.Helper()
	if view := b.API.Call(r, "GET", "/api/cluster", nil); !strings.Contains(view, `"cluster_version":`+version) {
		r.Fatalf("want cluster version %s in %s", version, view)
	}
}

// With FIREMQ_PREVIOUS_BIN, the node that keeps offloading waiting runs that release instead of being down.
func TestToolsKeepTheIndexOfACluster(t *testing.T) {
	withAndWithoutTrash(t, testKeepTheIndexOfACluster)
}

func testKeepTheIndexOfACluster(t *testing.T, trash bool) {
	r, options := newToolsRig(t, trash)
	cluster := brokertest.StartCluster(t, options)
	leader, late := cluster.Leader(t), cluster.Followers(t)[0]
	version := "8"
	if trash {
		version = "10"
		must.Eventually(t, "the new cluster has heard from all nodes", func() bool {
			return strings.Contains(leader.API.Call(t, "GET", "/api/cluster", nil), `"cluster_version":`+version)
		})
	}
	late.Kill()
	if previous := r.previousBinary(); previous != "" {
		current := late.Options
		late.Options.Binary, late.Options.Env = previous, nil
		late.Options.Flags = current.Flags[:len(current.Flags)-len(options.Flags)]
		late.Start(t)
		late.AwaitLog(t, "connected to cluster node")
		late.Options = current
	}
	r.publish(leader)
	if trash {
		r.awaitOffload(leader) // the version already allows it, so it does not wait for the late node
	} else {
		must.Eventually(t, "offloading waits", func() bool {
			syncPoint(t, leader)
			return strings.Contains(leader.Output(), "older release")
		})
		r.wantVersion(leader, "7")
	}
	late.Kill()
	late.Start(t)
	r.awaitOffload(leader)
	r.wantVersion(leader, version)
	r.wantWhole(r.archive(late), complete)
	r.wantWhole(r.archive(late, "--local-only"), indexed)

	r.stopDuringHungArchive(leader)
	data := cluster.Leader(t).Options.Data
	for _, node := range cluster {
		node.Kill()
	}
	r.run(0, "standalone", data, "cluster", "recover")
	r.wantFormat(data, indexed)
	r.run(0, "Checked the sizes", data, "doctor", "--bucket", r.store.URL)
	r.run(0, "first node", data, "cluster", "init")
	cluster = brokertest.NewCluster(t, options)
	cluster[0].Options.Data = data
	cluster.Start(t)
	leader = cluster.Leader(t)
	r.wantVersion(leader, version)

	for _, pattern := range []string{"*.offloaded", "*offloaded.json"} {
		damaged := cluster.Followers(t)[0]
		repairs := strings.Count(damaged.Output(), "damaged file repaired")
		r.damage(damaged.Options.Data, "raft/files/"+pattern)
		must.Eventually(t, "the damaged node leads after a repair", func() bool {
			brokertest.Run(t, "", nil, "cluster", "transfer", damaged.Name, "--data", damaged.Options.Data) // fails until then
			return cluster.Leader(t) == damaged && strings.Count(damaged.Output(), "damaged file repaired") > repairs
		})
	}
	wantMessages(t, cluster.Leader(t), 0, r.count, r.count)
}
