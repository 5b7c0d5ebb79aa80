package kafka

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A deployer runs the consumers of one client library. The command "NAME PROTOCOL" starts or restarts
// one as "eager", "cooperative" or "consumer". The name "static" is also an instance ID. A consumer has
// the client ID "NAME-PROTOCOL", and sends that to output with each value.
type deployer func(s *scene, output chan<- string) (command func(string))

var deploymentScenarios = scenarios{
	"java-eager":           rollingChange(deployJava, "eager"),
	"java-cooperative":     rollingChange(deployJava, "cooperative"),
	"librdkafka-eager":     rollingChange(deployLibrdkafka(), "eager"),
	"franz-go-eager":       rollingChange(deployFranz, "eager"),
	"franz-go-cooperative": rollingChange(deployFranz, "cooperative"),
	"java-commit-sync":     commitSyncDuringRebalances,
}

func TestInteropDeployments(t *testing.T) {
	all := maps.Clone(deploymentScenarios)
	// Apache Kafka refuses this change, because these assignments have user data.
	all["librdkafka-cooperative"] = rollingChange(deployLibrdkafka(), "cooperative")
	all.run(t, startFireMQ(t, quickHeartbeats).Addr("kafka"))
}

func rollingChange(start deployer, classic string) func(*scene) {
	return func(s *scene) {
		d := s.newDeployment(start)
		for _, protocol := range []string{classic, "consumer", classic} {
			for _, name := range []string{"first", "static", "last"} {
				d.deploy(name, protocol)
			}
		}
		d.finish()
	}
}

func commitSyncDuringRebalances(s *scene) {
	d := s.newDeployment(deployJava)
	d.deploy("first", "consumer")
	for range 12 {
		d.deploy("second", "consumer")
		d.deploy("second", "stopped")
	}
	d.finish()
}

const deploymentPartitions = 12

// deployment is a group that must consume each record once. Its waits produce the load.
type deployment struct {
	*scene
	command   func(string)
	output    chan string
	producer  *kgo.Client
	protocols map[string]string // of the running consumers, by name
	produced  int
	consumed  map[int]string // the client ID for each value
}

func (s *scene) newDeployment(start deployer) *deployment {
	s.ctx = s.Context() // each step has its own timeout
	s.admin = kadm.NewClient(s.client(quickRetries...))
	s.create(deploymentPartitions)
	output := make(chan string, 1<<16)
	return &deployment{
		scene: s, command: start(s, output), output: output, producer: s.client(kgo.RecordPartitioner(kgo.ManualPartitioner())),
		protocols: map[string]string{}, consumed: map[int]string{},
	}
}

// deploy waits until the group is stable, and all its consumers have read equal shares of one round.
func (d *deployment) deploy(name, protocol string) {
	d.command(name + " " + protocol)
	d.protocols[name] = protocol
	if protocol == "stopped" {
		delete(d.protocols, name)
	}
	groupType := "classic"
	if slices.Contains(slices.Collect(maps.Values(d.protocols)), "consumer") {
		groupType = "consumer"
	}
	want := map[string]int{}
	for name, protocol := range d.protocols {
		want[name+"-"+protocol] = deploymentPartitions / len(d.protocols)
	}
	round := d.produced
	d.await("state and shares of the "+groupType+" group", []any{"Stable", want}, func() any {
		state := must.Get(d.admin.ListGroupsByType(d.ctx, []string{groupType}))(d)[d.name].State
		d.produceRound()
		d.collect()
		shares := map[string]int{}
		for i := range deploymentPartitions {
			shares[d.consumed[round+i]]++
		}
		if shares[""] == 0 || state != "Stable" {
			round = d.produced
		}
		return []any{state, shares}
	})
}

func (d *deployment) produceRound() {
	for partition := range int32(deploymentPartitions) {
		d.producer.Produce(d.ctx, &kgo.Record{Partition: partition, Value: []byte(strconv.Itoa(d.produced))}, nil)
		d.produced++
	}
}

// collect returns the number of consumed records.
func (d *deployment) collect() any {
	for len(d.output) > 0 {
		client, text, _ := strings.Cut(<-d.output, " ")
		value, err := strconv.Atoi(text)
		if err != nil {
			d.Fatalf("%s: %s", client, text)
		}
		if d.consumed[value] != "" {
			d.Fatalf("%s and %s both consumed %d in the group %v", d.consumed[value], client, value, d.protocols)
		}
		d.consumed[value] = client
	}
	return len(d.consumed)
}

func (d *deployment) finish() {
	d.await("consumed records", d.produced, d.collect)
	d.Logf("%d records consumed once", d.produced)
}

func deployJava(s *scene, output chan<- string) func(string) {
	return runEcho(s, s.java("java/Deployment.java"), s.addr, output)
}

func deployLibrdkafka(flags ...string) deployer {
	return func(s *scene, output chan<- string) func(string) {
		python := brokertest.Need(s, ".cache", "python-kafka", "bin", "python")
		args := append([]string{"python/deployment.py"}, flags...)
		return runEcho(s, exec.Command(python, args...), s.addr, output)
	}
}

func deployFranz(s *scene, output chan<- string) func(string) {
	protocols := map[string]kgo.Opt{
		"eager": kgo.Balancers(kgo.RangeBalancer()), "cooperative": kgo.Balancers(kgo.CooperativeStickyBalancer()), "consumer": kgo.ServerSideBalancer(),
	}
	stops := map[string]func(){}
	return func(command string) {
		name, protocol, _ := strings.Cut(command, " ")
		if stop := stops[name]; stop != nil {
			stop()
		}
		id := name + "-" + protocol
		options := []kgo.Opt{
			protocols[protocol], kgo.ClientID(id), kgo.HeartbeatInterval(200 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond),
			kgo.GreedyAutoCommit(), // a revocation then commits all that has been polled
		}
		if name == "static" {
			options = append(options, kgo.InstanceID(name))
		}
		c := s.join(options...)
		ctx, cancel := context.WithCancel(s.ctx)
		var consuming sync.WaitGroup
		consuming.Go(func() {
			for ctx.Err() == nil {
				c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { output <- fmt.Sprintf("%s %s", id, r.Value) })
			}
			c.Close()
		})
		stops[name] = func() {
			cancel()
			consuming.Wait()
		}
		s.Cleanup(stops[name])
	}
}
