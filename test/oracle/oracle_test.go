// Package oracle runs the same scripts of raw AMQP 0-9-1 frames against RabbitMQ and FireMQ side by
// side and compares everything that the two send back.
//
// The written cases are in testdata/*.txt, in the language that script_test.go describes. What the
// two brokers are allowed to answer differently is listed in testdata/differences.txt, each with its
// reason and both answers: a listed difference that is gone fails the test like one that is not
// listed. TestRandom makes scripts up from a seed.
//
// TestHTTP does the same with requests of the management API, and TestRabbitmqctl with command lines, both of
// testdata/http. TestHTTPCoverage fails when an endpoint that a RabbitMQ says it has is not among the requests.
//
// The tests start the RabbitMQ 4 that "make rabbitmq" installs, in a temporary directory and on free
// ports. Without it they are skipped, or fail when FIREMQ_REQUIRE_ORACLE is set. FireMQ runs inside
// the test process, except for scripts that restart it.
package oracle

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	rabbitFlag  = flag.String("rabbit", "", "a running RabbitMQ, AMQP,API addresses, instead of one that the test starts")
	rewriteFlag = flag.Bool("rewrite", false, "write testdata/differences.txt anew, keeping the reasons that are in it")
	verboseFlag = flag.Bool("transcripts", false, "log what RabbitMQ answered in every case")
	ctlFlag     = flag.Bool("ctl", false, "run TestRabbitmqctl, too: each call of RabbitMQ's own takes a second or more")
)

// workers is how many scripts run at a time, each in a vhost of its own.
const workers = 8

// brokers are the two sides.
type brokers struct {
	rabbit *rabbit
	fire   *fire
	skip   string // why RabbitMQ is not there
	err    error
}

var (
	once  sync.Once
	sides brokers
)

// both gives the two running brokers; it skips the test when RabbitMQ is not installed.
func both(t *testing.T) *brokers {
	t.Helper()
	once.Do(func() { sides.start("", 0) })
	return sides.require(t)
}

// dedicated starts a pair of brokers for one test. See startRabbit and startFire for the arguments.
func dedicated(t *testing.T, environment string, consumerTimeout time.Duration) *brokers {
	t.Helper()
	b := new(brokers)
	t.Cleanup(func() {
		if err := b.stop(); err != nil {
			t.Error(err)
		}
	})
	b.start(environment, consumerTimeout)
	return b.require(t)
}

func (b *brokers) start(environment string, consumerTimeout time.Duration) {
	b.rabbit, b.skip, b.err = startRabbit(environment)
	if b.err == nil && b.skip == "" {
		b.fire, b.err = startFire(consumerTimeout)
	}
}

// require fails or skips the test unless both brokers started.
func (b *brokers) require(t *testing.T) *brokers {
	t.Helper()
	switch {
	case b.err != nil:
		t.Fatal(b.err)
	case b.skip != "" && os.Getenv("FIREMQ_REQUIRE_ORACLE") != "":
		t.Fatal(b.skip)
	case b.skip != "":
		t.Skip(b.skip)
	}
	return b
}

func (b *brokers) stop() (err error) {
	if b.fire != nil {
		err = b.fire.stop()
	}
	if b.rabbit != nil {
		err = errors.Join(err, b.rabbit.stop())
	}
	return err
}

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(brokertest.Main(func() int {
		code := m.Run()
		if err := sides.stop(); err != nil {
			fmt.Fprintln(os.Stderr, "stop the brokers:", err)
			code = max(code, 1)
		}
		return code
	}))
}

// vhost is the vhost of a worker, the same name on both sides.
func vhost(worker int) string { return fmt.Sprintf("v%d", worker) }
