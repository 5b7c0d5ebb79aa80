package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var applications = scenarios{"streams": kafkaStreams, "connect": kafkaConnect}

// Both brokers run at once, because the applications mostly wait for their default intervals.
func TestInteropApplications(t *testing.T) {
	var wg sync.WaitGroup
	wg.Go(func() {
		t.Run("FireMQ", func(t *testing.T) { applications.run(t, startFireMQ(t).Addr("kafka")) })
	})
	t.Run("Kafka", func(t *testing.T) { applications.run(t, brokertest.StartKafka(t, quickJVM).Addr) })
	wg.Wait()
}

// application is java with Kafka Streams, the file connectors and MirrorMaker 2.
func (s *scene) application(ctx context.Context, args ...string) *exec.Cmd {
	jars := filepath.Dir(brokertest.Need(s, ".cache", "java-kafka-applications", ".installed"))
	// The last class path counts.
	return brokertest.KafkaJava(ctx, s, slices.Concat(quickJVM, []string{"-cp", filepath.Join(jars, "*")}, args)...)
}

// spawn runs a main class with a file of properties until the test ends.
func (s *scene) spawn(class, properties string) *brokertest.Process {
	p := brokertest.Spawn(s, s.application(context.Background(), class, writeFile(s.T, []byte(properties))))
	s.Cleanup(func() {
		if s.Failed() {
			s.Logf("output of %s:\n%s", class, p.Output())
		}
	})
	return p
}

func kafkaStreams(s *scene) {
	s.equal("output", s.run(s.application(s.ctx, "java/applications/Streams.java", s.addr), ""), "passed\n")
}

// workerProperties differ from the defaults only where Connect has none, where one broker needs it,
// and in the way to find plugins, which saves seconds. The timeouts let a worker on a busy machine
// commit its offsets before it stops.
const workerProperties = `bootstrap.servers=%s
listeners=http://%s
group.id=connect
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
config.storage.replication.factor=-1
offset.storage.replication.factor=-1
status.storage.replication.factor=-1
plugin.discovery=service_load
offset.flush.timeout.ms=60000
task.shutdown.graceful.timeout.ms=60000
`

// kafkaConnect copies a file through a topic. A second worker then continues from what the first has
// stored in the broker: the connectors, the position in the file and the sink's offsets.
func kafkaConnect(s *scene) {
	source, sink := writeFile(s.T, nil), filepath.Join(s.TempDir(), "sink")
	var lines string
	copyLines := func() {
		s.Helper()
		file := must.Get(os.OpenFile(source, os.O_APPEND|os.O_WRONLY, 0))(s)
		defer file.Close()
		for range 100 {
			line := fmt.Sprintln("line at", len(lines))
			must.Get(file.WriteString(line))(s)
			lines += line
		}
		s.await("the sink's file", lines, func() any {
			copied, _ := os.ReadFile(sink)
			return string(copied)
		})
	}
	start := func(properties string) (*brokertest.Process, brokertest.API) {
		address := brokertest.FreeAddress(s)
		worker := s.spawn("org.apache.kafka.connect.cli.ConnectDistributed", fmt.Sprintf(workerProperties, s.addr, address)+properties)
		api := brokertest.API{URL: "http://" + address}
		s.await("the worker is ready", nil, func() any {
			if !worker.Running() {
				s.Fatal("the worker has exited")
			}
			_, err := api.Try("GET", "/health", nil)
			return err
		})
		return worker, api
	}
	awaitRunning := func(api brokertest.API) {
		s.Helper()
		for _, name := range []string{"source", "sink"} {
			s.await("the task of "+name, fmt.Sprint("[{RUNNING ", strings.TrimPrefix(api.URL, "http://"), "}]"), func() any {
				var status struct {
					Tasks []struct {
						State  string
						Worker string `json:"worker_id"`
					}
				}
				api.TryGet("/connectors/"+name+"/status", &status)
				return status.Tasks
			})
		}
	}

	first, api := start("")
	for name, settings := range map[string]map[string]string{
		"source": {"connector.class": "FileStreamSource", "file": source, "topic": s.name},
		"sink":   {"connector.class": "FileStreamSink", "file": sink, "topics": s.name},
	} {
		// The worker refuses changes during the rebalance that follows the previous one.
		s.await("create "+name, nil, func() any {
			_, err := api.Try("PUT", "/connectors/"+name+"/config", string(must.Get(json.Marshal(settings))(s)))
			return err
		})
	}
	awaitRunning(api)
	copyLines()
	must.Succeed(s, first.Signal(syscall.SIGTERM))
	first.Wait(s)

	_, api = start("exactly.once.source.support=enabled\n")
	awaitRunning(api)
	copyLines()
	s.equal("records", len(s.read(0, 0, 200)), 200)
}
