//go:build linux

package shovel_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// seedsAtOnce is also the default number of seeds.
const seedsAtOnce = 6

func TestRandomMigrations(t *testing.T) {
	t.Parallel()
	for seeds := range slices.Chunk(migrationSeeds(t), seedsAtOnce) {
		var wg sync.WaitGroup
		for _, seed := range seeds {
			wg.Go(func() {
				t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
					migrateRandomly(newRelocation(t, *newTenant(startWithKafka(t), "/")), seed)
				})
			})
		}
		wg.Wait()
	}
}

func TestInteropRandomMigrations(t *testing.T) {
	src := startRabbitMQWith(t, brokertest.RabbitMQOptions{Listeners: []string{"stream"}})
	for seeds := range slices.Chunk(migrationSeeds(t), seedsAtOnce) {
		cases := map[string]func(relocation){}
		for _, seed := range seeds {
			cases[fmt.Sprint("seed", seed)] = func(r relocation) { migrateRandomly(r, seed) }
		}
		relocateAll(t, src, cases)
		for vhost := range cases {
			src.call("DELETE", "/api/vhosts/"+vhost, nil)
		}
	}
}

func migrationSeeds(t *testing.T) (seeds []uint64) {
	first, count := seeded.Range(t, seedsAtOnce, seedsAtOnce)
	for i := range count {
		seeds = append(seeds, first+i)
	}
	return seeds
}

func pick[T any](random *rand.Rand, options ...T) T { return options[random.IntN(len(options))] }

// randomQueue has numbered messages. The queue with the suffix ".dead" receives its expired ones.
type randomQueue struct {
	name, kind, ttl, destination, protocol string
	count                                  int
}

// migrateRandomly interrupts a migration, runs it again, and then looks for every message.
func migrateRandomly(r relocation, seed uint64) {
	seeded.LogOnFailure(r.T, seed)
	random := rand.New(rand.NewPCG(seed, 0))
	flags := []string{"--timeout", "5s"}
	protocols := []string{"0-9-1", "0-9-1", "duplicates", "1.0", "uuid"}
	overAMQP10 := random.IntN(4) == 0
	if overAMQP10 {
		flags = append(flags, "--amqp10-queues", ".")
	}
	batches := r.fillRandomStream(random)
	queues := make([]randomQueue, 4)
	for i := range queues {
		q := randomQueue{
			name:        fmt.Sprint("q", i),
			kind:        pick(random, "classic", "priority", "quorum", "quorum", "limit 0", "limit 1"),
			ttl:         pick(random, "", "", "", "long", "short", "dead-letter", "late policy"),
			destination: pick(random, "", "", "", "reject-publish", "reject bytes", "drop-head", "deduplication"),
			protocol:    pick(random, protocols...),
			count:       12 + random.IntN(20),
		}
		if q.protocol == "0-9-1" {
			q.count *= 100
		}
		r.Logf("%+v", q)
		r.create(q)
		queues[i] = q
	}

	command, network := r.startStalled(2000+random.Int64N(1<<pick(random, 12, 15, 17)), flags...)
	r.interrupt(pick(random, "SIGINT", "kill", "alarm", "network", "destination crash", "destination stop", "source crash"), command, network)
	<-command.Exited()
	command = r.start(flags...)
	<-command.Exited()
	succeeded := command.Wait(r) == 0

	for _, q := range queues { // a blocked pass holds messages until it gets room
		r.dest.api.Request("DELETE", r.dest.path("operator-policies", q.name), nil)
	}
	r.dest.awaitDeleted()
	var wg sync.WaitGroup
	for _, q := range queues {
		fragile := strings.HasPrefix(q.kind, "limit") || q.protocol == "uuid" && !overAMQP10
		limited := q.destination != "" && q.destination != "deduplication"
		mayStay := fragile && r.src.process == nil || limited || q.ttl == "late policy"
		wg.Go(func() { r.account(q, mayStay && !succeeded) })
	}
	wg.Wait()
	r.dest.checkNumbered("log", batches...)
}

// fillRandomStream returns the sizes of the committed batches.
func (r relocation) fillRandomStream(random *rand.Rand) (batches []int) {
	r.src.declare("log", streamType)
	for range 1 + random.IntN(3) {
		count := 1 + random.IntN(900)
		switch how := pick(random, "0-9-1", "batch", "batch", "commit", "abort"); {
		case how == "0-9-1" || r.src.process == nil:
			r.src.fill("log", count, 16)
		case how == "batch":
			r.src.producer("log").batch(count)
		case how == "commit":
			r.src.producer("log", kgo.TransactionalID("x")).transaction(count, kgo.TryCommit)
		default:
			r.src.producer("log", kgo.TransactionalID("x")).transaction(count, kgo.TryAbort)
			continue
		}
		batches = append(batches, count)
	}
	return batches
}

func (r relocation) create(q randomQueue) {
	args := map[string]object{
		"classic": {}, "priority": {"x-max-priority": 5}, "quorum": {"x-queue-type": "quorum"}, "limit 0": quorum(0), "limit 1": quorum(1),
	}[q.kind]
	switch q.ttl {
	case "long":
		args["x-message-ttl"] = anHour
		args["x-expires"] = 2 * anHour
	case "dead-letter":
		args["x-dead-letter-exchange"] = ""
		args["x-dead-letter-routing-key"] = q.name + ".dead"
		r.src.declare(q.name+".dead", object{})
		fallthrough
	case "short":
		args["x-message-ttl"] = 3000
	}
	r.src.declare(q.name, args)
	switch q.protocol {
	case "0-9-1":
		r.src.fill(q.name, q.count, 16)
	case "duplicates":
		r.src.fillDuplicates(q.name, q.count)
	default:
		r.src.fill10("/queues/"+q.name, q.count, func(i int) bool { return q.protocol == "uuid" && i%10 == 9 })
	}
	if q.ttl == "late policy" {
		r.src.govern("policies", q.name, object{"message-ttl": 100})
	}
	switch q.destination {
	case "reject-publish", "drop-head":
		r.dest.govern("operator-policies", q.name, object{"max-length": q.count / 2, "overflow": q.destination})
	case "reject bytes":
		r.dest.govern("operator-policies", q.name, object{"max-length-bytes": q.count * 8, "overflow": "reject-publish"})
	case "deduplication":
		args["x-message-deduplication"] = true
		r.dest.declare(q.name, args)
	}
}

func (r relocation) interrupt(how string, command *brokertest.Process, network *proxy) {
	r.Log("interruption:", how)
	defer network.allow(math.MaxInt64)
	switch {
	case how == "SIGINT":
		command.Signal(syscall.SIGINT) // fails if the command has ended
	case how == "kill":
		command.Kill()
	case how == "alarm":
		r.setAlarm(true)
		network.allow(math.MaxInt64)
		command.Signal(syscall.SIGINT)
		<-command.Exited()
		r.setAlarm(false)
	case how == "destination crash":
		r.dest.kill()
		r.dest.launch()
	case how == "destination stop":
		network.allow(math.MaxInt64)
		r.dest.process.Stop(r)
		r.dest.launch()
	case how == "source crash" && r.src.process != nil: // the seeds share RabbitMQ, which TestInteropMigrate kills
		r.src.kill()
		r.src.launch()
	default:
		network.cut()
		network.restore()
	}
}

// account consumes until it has seen each message. Only AMQP 1.0 can receive all of them.
func (r relocation) account(q randomQueue, alsoSource bool) {
	if q.ttl == "short" { // they expire without the migration too
		return
	}
	ctx, found := context.WithTimeout(r.Context(), timeout)
	defer found()
	brokers := []*tenant{r.dest}
	if alsoSource {
		brokers = append(brokers, r.src)
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	seen := map[uint32]bool{}
	for _, b := range brokers {
		for _, name := range []string{q.name, q.name + ".dead"} {
			if b.depth(name) < 0 {
				continue
			}
			receiver := must.Get(b.session10().NewReceiver(r.Context(), "/queues/"+name, &amqp10.ReceiverOptions{Credit: 10_000}))(r)
			wg.Go(func() {
				for m, err := receiver.Receive(ctx, nil); err == nil; m, err = receiver.Receive(ctx, nil) {
					mu.Lock()
					seen[binary.BigEndian.Uint32(m.GetData())] = true
					if len(seen) == q.count {
						found()
					}
					mu.Unlock()
				}
			})
		}
	}
	wg.Wait()
	if len(seen) != q.count {
		r.Errorf("%d messages are missing from %+v (source included: %t)", q.count-len(seen), q, alsoSource)
	}
}
