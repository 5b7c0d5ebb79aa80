package kafka

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var flink = flag.Bool("flink", false, "run Flink, which takes minutes")

const flinkPartitions, flinkSubtasks = 2, 2

// TestFlink runs Flink's exactly-once sink on brokers with the setting in the manual.
func TestFlink(t *testing.T) {
	if !*flink {
		t.Skip("run make campaign NAME=kafka-flink")
	}
	manual := must.Get(os.ReadFile(filepath.Join(brokertest.Root(), "docs", "kafka-applications.md")))(t)
	flags := strings.Fields(string(regexp.MustCompile(`(?s)## Flink.*?\$ firemq --kafka 9092 (.*?)\n`).FindSubmatch(manual)[1]))
	classPath := compileFlinkJob(t)

	t.Run("default limit", func(t *testing.T) {
		j := newFlinkJob(t, classPath, "INCREMENTING", startFireMQ(t).Addr("kafka"))
		j.start()
		j.equal("exit status", j.wait(), 1)
		j.awaitOutput("(The transaction timeout is larger than the maximum value allowed by the broker)")
	})
	for _, naming := range []string{"INCREMENTING", "POOLING"} {
		t.Run("kills/"+naming, func(t *testing.T) {
			n := startFireMQ(t, flags...)
			newFlinkJob(t, classPath, naming, n.Addr("kafka")).survive(func() {
				n.Kill()
				n.Start(t)
			})
		})
		t.Run("failovers/"+naming, func(t *testing.T) {
			c := startCluster(t, flags...)
			c.Leader(t)
			newFlinkJob(t, classPath, naming, c[0].Addr("kafka"), c[1].Addr("kafka"), c[2].Addr("kafka")).survive(func() {
				leader := c.Leader(t)
				leader.Kill()
				c.Without(leader).Leader(t)
				leader.Start(t)
			})
		})
	}
}

// compileFlinkJob returns the class path, from which Flink's tasks load the job's classes.
func compileFlinkJob(t *testing.T) string {
	jars := filepath.Join(filepath.Dir(brokertest.Need(t, ".cache", "java-kafka-flink", ".installed")), "*")
	classes := t.TempDir()
	if out, err := exec.Command("javac", "-cp", jars, "-d", classes, "java/flink/Job.java").CombinedOutput(); err != nil {
		t.Fatalf("compile the job: %v\n%s", err, out)
	}
	return classes + string(os.PathListSeparator) + jars
}

// flinkJob controls java/flink/Job.java.
type flinkJob struct {
	*scene
	args        []string
	checkpoints string
	process     *brokertest.Process
	input       io.Writer
}

func newFlinkJob(t *testing.T, classPath, naming string, addrs ...string) *flinkJob {
	j := &flinkJob{scene: newScene(t, addrs[0], "output"), checkpoints: t.TempDir()}
	j.ctx = t.Context() // a campaign outlasts a scene's deadline
	j.admin = kadm.NewClient(j.client(slices.Concat(quickRetries, []kgo.Opt{kgo.SeedBrokers(addrs...)})...))
	j.create(flinkPartitions)
	j.args = slices.Concat(quickJVM, []string{
		"-cp", classPath, "-XX:-UsePerfData", "-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"Job", strings.Join(addrs, ","), j.name, naming, j.checkpoints,
	})
	return j
}

// A restored committer repeats its last commits, and reports "already fenced" if the transactional
// ID was reused since. Kafka responds in the same way, so the test only logs these warnings.
var flinkSinkWarning = regexp.MustCompile(`(WARN|ERROR) org\.apache\.flink\.(connector\.kafka|\S*Committer).*`)

func (j *flinkJob) start(checkpoint ...string) {
	cmd := exec.Command("java", slices.Concat(j.args, checkpoint)...)
	j.input = must.Get(cmd.StdinPipe())(j)
	p := brokertest.Spawn(j, cmd)
	j.process = p
	j.Cleanup(func() {
		if j.Failed() {
			j.Logf("output of Flink:\n%s", p.Output())
			return
		}
		for _, line := range flinkSinkWarning.FindAllString(p.Output(), -1) {
			j.Log(line)
		}
	})
}

func (j *flinkJob) wait() (status int) {
	receive(j.scene, "the end of the job", j.process.Exited())
	return j.process.Wait(j)
}

// awaitRunning is like await, but fails as soon as the job has ended.
func (j *flinkJob) awaitRunning(what string, done func() bool) {
	j.Helper()
	j.await(what, true, func() any {
		running, ok := j.process.Running(), done()
		if !running && !ok {
			j.Fatalf("wait for %s: the job has ended", what)
		}
		return ok
	})
}

// awaitOutput returns the match of the pattern's group.
func (j *flinkJob) awaitOutput(pattern string) string {
	j.Helper()
	re := regexp.MustCompile(pattern)
	j.awaitRunning(pattern, func() bool { return re.MatchString(j.process.Output()) })
	return re.FindStringSubmatch(j.process.Output())[1]
}

// awaitProgress waits until all open transactions have ended and new records are committed.
func (j *flinkJob) awaitProgress() {
	j.Helper()
	var ends kadm.ListedOffsets
	j.awaitRunning("end offsets", func() bool {
		ends, _ = j.admin.ListEndOffsets(j.ctx, j.name)
		return len(ends[j.name]) == flinkPartitions && ends.Error() == nil
	})
	j.awaitRunning("commits", func() bool {
		stable, _ := j.admin.ListCommittedOffsets(j.ctx, j.name)
		return stable[j.name][0].Offset > ends[j.name][0].Offset+200
	})
}

// survive calls interrupt *kills times, alternately while Flink is down and while it writes.
func (j *flinkJob) survive(interrupt func()) {
	j.start()
	j.awaitProgress()
	restores := 0
	for round := range *kills {
		if round%2 == 0 {
			j.restoreAcross(interrupt)
			restores++
		} else {
			interrupt()
		}
		j.awaitProgress()
	}
	must.Get(fmt.Fprintln(j.input, "stop"))(j)
	j.equal("exit status", j.wait(), 0)
	committed, aborted := j.verify()
	j.Logf("%d records, %d aborted records, %d kills, %d restores", committed, aborted, *kills, restores)
}

// restoreAcross kills Flink just after a checkpoint. The restored job must commit the transaction
// of subtask 0, repeat the commit of subtask 1, and abort the later transactions of subtask 1.
func (j *flinkJob) restoreAcross(interrupt func()) {
	must.Get(fmt.Fprintln(j.input, "hold"))(j)
	id := j.awaitOutput(`holding checkpoint (\d+)\n`)
	j.awaitRunning("open transactions", func() bool {
		return len(must.Get(j.admin.ListTransactions(j.ctx, nil, []string{"Ongoing"}))(j)) >= flinkSubtasks
	})
	j.process.Kill()
	interrupt()
	metadata := must.Get(filepath.Glob(filepath.Join(j.checkpoints, "*", "chk-"+id, "_metadata")))(j)
	j.start(metadata...)
	j.equal("restored checkpoint", j.awaitOutput(`restored checkpoint (\d+)\n`), id)
}

// verify compares the topic with the counts in the job's state.
func (j *flinkJob) verify() (committed, aborted int) {
	for partition := range int32(flinkPartitions) {
		j.produce(partition, "end")
	}
	copies, committed := j.readToEnd(readCommitted)
	var wrong []string
	written := 0
	for subtask := range flinkSubtasks {
		count := must.Get(strconv.Atoi(j.awaitOutput(fmt.Sprintf(`subtask %d wrote (\d+)\n`, subtask))))(j)
		for i := range count {
			if value := fmt.Sprintf("%d-%d", subtask, i); copies[value] != 1 {
				wrong = append(wrong, fmt.Sprintf("%s:%d", value, copies[value]))
			}
		}
		written += count
	}
	j.equal("lost or duplicate records (value:copies)", wrong, "[]")
	j.equal("committed records", committed, written)
	_, stored := j.readToEnd()
	j.equal("the restores aborted records", stored > committed, true)
	return committed, stored - committed
}

// readToEnd counts the values before each partition's "end". With readCommitted, it fails if a
// transaction is still open.
func (j *flinkJob) readToEnd(options ...kgo.Opt) (copies map[string]int, total int) {
	c := j.client(append(options, kgo.ConsumeTopics(j.name))...)
	copies = map[string]int{}
	for copies["end"] < flinkPartitions {
		for _, r := range j.poll(c, 1) {
			copies[string(r.Value)]++
			total++
		}
	}
	return copies, total - flinkPartitions
}
