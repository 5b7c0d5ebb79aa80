package bucket_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// longHang exceeds the bucket client's three attempts of 10 s, Java's request timeout of 30 s, the session
// timeout of 45 s, and the 60 s of librdkafka's requests and of the stream client's heartbeat.
const longHang = 65 * time.Second

func TestTieredTopicOfTenDisksAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	const (
		disk  = 256 << 20 // half of it is a node's headroom
		size  = 64 << 10
		count = 10*disk/size/3 + 1 // in each partition
		total = 3 * count * size
	)
	server, store := listen(t)
	server.SetSpeed(buckettest.TypicalLatency, buckettest.TypicalRate)
	cluster := brokertest.NewCluster(t, tieredOptions(t, store, "--bucket-interval=10s", "--disk-free-limit=10MB"))
	for _, node := range cluster {
		dir := node.Options.Data
		brokertest.Shell(t, "mount -t tmpfs -o size=$2 none $1", dir, fmt.Sprint(disk))
		t.Cleanup(func() { brokertest.Shell(t, "umount -l $1", dir) })
		t.Cleanup(node.Kill)
		node.Options.Data = filepath.Join(dir, "data")
	}
	cluster.Start(t)
	logOnFailure(t, cluster...)
	partitions := series{"large", size}.createTopic(t, cluster.Leader(t), 3, 8<<20)
	began := time.Now()
	var running []*driver
	await := func(what string, done func(*driver) bool) {
		t.Helper()
		awaitDrivers(t, server, running, done)
		t.Logf("%s after %s: %+v", what, time.Since(began).Round(time.Second), server.Stats())
	}

	commands := driverCommands(t, cluster)
	for partition, command := range commands {
		running = append(running, startDriver(t, command("write", count, partition)))
	}
	await("half is written", (*driver).paused)
	for _, command := range commands {
		running = append(running, startDriver(t, command("read", count)))
	}
	await("the readers have started", (*driver).paused)

	subscriptions := func() (n int) {
		for _, d := range running {
			n += strings.Count(d.Output(), "subscribed\n")
		}
		return n
	}
	leader, subscribed := cluster.Leader(t), subscriptions()
	server.SetFault(buckettest.Hang)
	for _, d := range running {
		must.Succeed(t, d.input.Close())
	}
	awaitWaitingReaders(t, leader, len(commands)*len(partitions))
	time.Sleep(longHang) // the duration is the subject
	leader.AwaitLog(t, "cannot read offloaded stream segments")
	if subscriptions() != subscribed {
		t.Error("a consumer has lost its session while the store hung")
	}
	before := server.Stats()
	server.SetFault(buckettest.Healthy)
	// The readers are far from the local segments at this point, so the kill interrupts cold reads.
	await("the traffic has resumed", func(*driver) bool {
		now := server.Stats()
		return now.Uploaded > before.Uploaded && now.Downloaded > before.Downloaded+disk
	})

	leader = cluster.Leader(t)
	leader.Kill()
	cluster.Leader(t)
	leader.Start(t)
	await("all is written and read", func(d *driver) bool { return !d.Running() })
	leader = cluster.Leader(t)
	for _, p := range partitions {
		p.awaitOffloaded(t, leader)
		if got := p.state(t, leader).Messages; got != count {
			t.Errorf("%s has %d messages, want %d", p.name, got, count)
		}
	}
	// Small parts of open segments are sent twice, and so are the uploads that the faults have interrupted.
	uploads := float64(server.Stats().Uploaded) / total
	t.Logf("%.2f bytes uploaded per byte written", uploads)
	if uploads > 1.3 {
		t.Error("the cluster does not upload each byte about once")
	}

	replaced := replaceFollower(t, server, cluster)
	transferTo(t, cluster, replaced)
	for _, p := range partitions {
		p.want(t, overAMQP(t, replaced, p.name, origin{}), 0, 200)
	}
}

// replaceFollower checks that an empty node copies only the local files of an idle cluster.
func replaceFollower(t *testing.T, server *buckettest.Server, cluster brokertest.Cluster) *brokertest.Broker {
	node := cluster.Followers(t)[0]
	node.Kill()
	local, downloaded := brokertest.DiskUsed(t, cluster.Leader(t).Options.Data), server.Stats().Downloaded
	must.Succeed(t, os.RemoveAll(node.Options.Data))
	node.Start(t)
	cluster.Leader(t)
	var view struct {
		Copied int64 `json:"catch_up_bytes"`
	}
	node.API.Get(t, "/api/cluster", &view)
	downloaded = server.Stats().Downloaded - downloaded
	t.Logf("the new node has copied %d bytes and downloaded %d; the leader has %d", view.Copied, downloaded, local)
	if view.Copied == 0 || view.Copied > local || downloaded > 0 {
		t.Error("the new node has not copied just the local files")
	}
	return node
}

// driver is a client program for the three partitions of the topic "large". It has two modes:
//
//	write ADDRESSES COUNT PARTITION   writes a series, and pauses halfway
//	read ADDRESSES COUNT              checks all partitions, and pauses after the first message
//
// To pause, it prints "paused" and waits for the end of its input. A reader prints "subscribed" whenever it
// gets its partitions, and continues at its own offsets. Any gap or duplicate is therefore a failure.
type driver struct {
	*brokertest.Process
	input io.Closer
}

type driverCommand func(mode string, numbers ...int) *exec.Cmd

func driverCommands(t *testing.T, cluster brokertest.Cluster) []driverCommand {
	command := func(listener string, program ...string) driverCommand {
		return func(mode string, numbers ...int) *exec.Cmd {
			cmd := exec.Command(program[0], program[1:]...)
			cmd.Args = append(cmd.Args, mode, strings.Join(addressesOf(cluster, listener), ","))
			for _, n := range numbers {
				cmd.Args = append(cmd.Args, fmt.Sprint(n))
			}
			return cmd
		}
	}
	jvm := func(args ...string) []string {
		return append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx512m"}, args...)
	}
	jars := filepath.Dir(brokertest.Need(t, ".cache", "java-stream", ".installed"))
	return []driverCommand{
		command("kafka", brokertest.KafkaJava(t.Context(), t, jvm("java/KafkaSeries.java")...).Args...),
		command("kafka", brokertest.Need(t, ".cache", "python-kafka", "bin", "python"), "python/librdkafka_series.py"),
		command("stream", slices.Insert(jvm("-cp", jars+"/*", "java/StreamSeries.java"), 0, "java")...),
	}
}

func startDriver(t *testing.T, cmd *exec.Cmd) *driver {
	d := &driver{input: must.Get(cmd.StdinPipe())(t)}
	d.Process = brokertest.Spawn(t, cmd)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s (running: %t):\n%s", cmd, d.Running(), d.Output())
		}
	})
	return d
}

func (d *driver) paused() bool { return strings.Contains(d.Output(), "paused\n") }

// awaitDrivers waits until each driver is done, for as long as the store's traffic shows progress.
func awaitDrivers(t *testing.T, server *buckettest.Server, drivers []*driver, done func(*driver) bool) {
	t.Helper()
	const step = 64 << 20
	traffic := func() int64 { return server.Stats().Uploaded + server.Stats().Downloaded }
	for finished := false; !finished; {
		goal := traffic() + step
		must.Eventually(t, "the clients make progress", func() bool {
			finished = true
			for _, d := range drivers {
				finished = finished && done(d)
				if !d.Running() && d.Wait(t) != 0 {
					t.Fatal("a client has failed")
				}
			}
			return finished || traffic() > goal
		})
	}
}
