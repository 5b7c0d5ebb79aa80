package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// restarts returns the script's restart modes in order, or "" if it has no restart step.
func (s *script) restarts() string {
	var modes []string
	for _, st := range s.steps {
		if st.op == "restart" {
			modes = append(modes, st.arg)
		}
	}
	return strings.Join(modes, " ")
}

// restartBatches groups scripts that restart the brokers in the same way. RabbitMQ takes seconds
// to start, so the scripts of a batch run concurrently, one per vhost, and share each restart.
func restartBatches(scripts []*script) (batches [][]*script) {
	groups := make(map[string][]*script)
	for _, sc := range scripts {
		if modes := sc.restarts(); modes != "" {
			groups[modes] = append(groups[modes], sc)
		}
	}
	for _, modes := range slices.Sorted(maps.Keys(groups)) {
		batches = slices.AppendSeq(batches, slices.Chunk(groups[modes], 2*workers))
	}
	return batches
}

// fireProcess is FireMQ in a separate process, so that it can be killed. It is administered
// through the HTTP API with the same requests as RabbitMQ.
type fireProcess struct{ rabbit }

// playBatch plays the scripts of one batch on r and on a new FireMQ process.
func playBatch(t *testing.T, r *rabbit, batch []*script, play func(*testing.T, *script, side, int)) {
	if r.node == nil {
		t.Log("skipping restart scripts: cannot restart a node given with -rabbit")
		return
	}
	broker := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), KeepPorts: true, Flags: []string{"--rabbitmq-compatibility", series.String()}})
	f := &fireProcess{rabbit{amqp: broker.Addr("amqp"), http: broker.Addr("http")}}
	if err := f.prepare(); err != nil {
		t.Fatal(err)
	}
	restart := func(mode string) {
		if mode == "kill" {
			broker.Kill()
			r.node.Kill()
		} else {
			broker.Stop(t)
			must.Succeed(t, r.node.Stop())
		}
		must.Succeed(t, r.node.Start())
		broker.Start(t)
	}
	shareRestarts(t, batch, restart, func(t *testing.T, sc *script, worker int) { play(t, sc, f, worker) })
}

// shareRestarts plays scripts concurrently. It calls restart whenever every unfinished script has
// reached a restart step.
func shareRestarts(t *testing.T, batch []*script, restart func(mode string), play func(*testing.T, *script, int)) {
	type arrival struct {
		mode   string // "" when the script has finished
		resume chan struct{}
	}
	arrivals, aborted := make(chan arrival, 2*len(batch)), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(aborted)
	for worker, sc := range batch {
		sc.awaitRestart = func(mode string) {
			resume := make(chan struct{})
			arrivals <- arrival{mode, resume}
			select {
			case <-resume:
			case <-aborted:
			}
		}
		wg.Go(func() {
			t.Run(sc.name, func(t *testing.T) { play(t, sc, worker) })
			arrivals <- arrival{}
		})
	}
	for running := len(batch); ; {
		var waiting []arrival
		for range running {
			if a := <-arrivals; a.mode != "" {
				waiting = append(waiting, a)
			}
		}
		if running = len(waiting); running == 0 {
			return
		}
		restart(waiting[0].mode)
		for _, a := range waiting {
			close(a.resume)
		}
	}
}

// reconnect drops the connections that a restart closed. Later steps open new ones.
func (p *player) reconnect() error {
	for name, c := range p.conns {
		if !p.wait(answerLimit, func() bool { return c.closed }) {
			p.note(name, 0, "the connection survived the restart")
		}
		c.nc.Close()
	}
	clear(p.conns)
	if p.canary != nil {
		p.canary.conns["y"].nc.Close()
	}
	return p.keepCanary()
}

// noteTopology records the script's exchanges and their bindings, as the HTTP API lists them.
func (p *player) noteTopology() error {
	api := brokertest.NewAPI("http://" + p.side.api())
	own := p.script.names(declaresExchange)
	var lines []string
	for kind, columns := range map[string][]string{
		"exchanges": {"name", "type", "durable", "auto_delete", "internal", "arguments"},
		"bindings":  {"source", "destination_type", "destination", "routing_key", "arguments"},
	} {
		var list []map[string]any
		err := api.TryGet("/api/"+kind+"/"+p.vhost+"?disable_stats=true", &list)
		if err != nil {
			return err
		}
		for _, object := range list {
			if !slices.Contains(own, fmt.Sprint(object[columns[0]])) {
				continue
			}
			line := kind + ":"
			for _, column := range columns {
				line += fmt.Sprintf(" %s=%v", column, object[column])
			}
			lines = append(lines, madeUp.ReplaceAllString(line, "amq.gen"))
		}
	}
	slices.Sort(lines)
	for _, line := range lines {
		p.note("a", 0, "%s", line)
	}
	return nil
}
