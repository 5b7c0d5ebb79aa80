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
}

func newToolsRig(t *testing.T) (*toolsRig, brokertest.Options) {
	t.Parallel()
	server, store := listen(t)
	return &toolsRig{T: t, server: server, store: store}, backedUp(t, store, "1h")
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

func (r *toolsRig) wantFormat(data, format string) {
	r.Helper()
	if node := must.Get(os.ReadFile(filepath.Join(data, "node.json")))(r); !strings.Contains(string(node), format) {
		r.Fatalf("node.json has %s, want format %s", node, format)
	}
}

// wantWhole reads all messages of a stopped directory, which has the bucket only with format 11.
func (r *toolsRig) wantWhole(data, format string) {
	r.Helper()
	r.wantFormat(data, format)
	o := brokertest.Options{Binary: os.Getenv("FIREMQ_PREVIOUS_BIN")}
	if format == "11" {
		o = backedUp(r, r.store, "1h")
	}
	o.Data = data
	b := brokertest.Start(r, o)
	wantMessages(r, b, 0, r.count, r.count)
	b.Kill()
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
	r, options := newToolsRig(t)
	b := brokertest.Start(t, options)
	r.offload(b)
	syncPoint(t, b)
	r.wantWhole(r.archive(b), "10")
	r.wantWhole(r.archive(b, "--local-only"), "11")
	r.wantWhole(restore(t, r.store, "--download"), "10")
	guest := t.TempDir()
	r.run(0, "A broker needs --bucket", guest, "restore", r.store.URL)
	r.wantWhole(guest, "11")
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
	r, options := newToolsRig(t)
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
	r.wantWhole(data, "11")
}

func TestToolsContinueAfterTheLossOfTheBucket(t *testing.T) {
	r, options := newToolsRig(t)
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
	r, options := newToolsRig(t)
	cluster := brokertest.StartCluster(t, options)
	leader, late := cluster.Leader(t), cluster.Followers(t)[0]
	late.Kill()
	if previous := os.Getenv("FIREMQ_PREVIOUS_BIN"); previous != "" {
		current := late.Options
		late.Options.Binary, late.Options.Env = previous, nil
		late.Options.Flags = current.Flags[:len(current.Flags)-len(options.Flags)]
		late.Start(t)
		late.AwaitLog(t, "connected to cluster node")
		late.Options = current
	}
	r.publish(leader)
	must.Eventually(t, "offloading waits", func() bool {
		syncPoint(t, leader)
		return strings.Contains(leader.Output(), "older release")
	})
	r.wantVersion(leader, "7")
	late.Kill()
	late.Start(t)
	r.awaitOffload(leader)
	r.wantVersion(leader, "8")
	r.wantWhole(r.archive(late), "10")
	r.wantWhole(r.archive(late, "--local-only"), "11")

	r.stopDuringHungArchive(leader)
	data := cluster.Leader(t).Options.Data
	for _, node := range cluster {
		node.Kill()
	}
	r.run(0, "standalone", data, "cluster", "recover")
	r.wantFormat(data, "11")
	r.run(0, "Checked the sizes", data, "doctor", "--bucket", r.store.URL)
	r.run(0, "first node", data, "cluster", "init")
	cluster = brokertest.NewCluster(t, options)
	cluster[0].Options.Data = data
	cluster.Start(t)
	leader = cluster.Leader(t)
	r.wantVersion(leader, "8")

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
