package quota

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The workers publish the second task of each chain to the long queue, on connections that do not consume.
func TestInteropFrameworksFinishInAFullVHost(t *testing.T) {
	python := brokertest.Need(t, ".cache", "venv", "bin", "python")
	chains := must.Get(strconv.Atoi(cmp.Or(os.Getenv("FIREMQ_CHAINS"), "400")))(t)
	// Celery's client collects no result before it has submitted all chains, so all results must fit.
	maxBytes := int64(chains) * (3 << 20) / 400
	for _, framework := range []string{"celery", "dramatiq"} {
		for _, workersFirst := range []bool{true, false} {
			t.Run(fmt.Sprint(framework, " with the workers first: ", workersFirst), func(t *testing.T) {
				r := start(t, 1)
				r.setLimit(quota.MaxBytes, int(maxBytes))
				// Celery cannot remove its temporary directory, because the test kills it.
				environment := []string{"AMQP_URL=" + r.AMQPURL, fmt.Sprint("CHAINS=", chains), "C_FORCE_ROOT=1", "TMPDIR=" + t.TempDir()}
				run := func(role string) <-chan string {
					return brokertest.StartProgram(t, environment, python, "frameworks.py", framework, role)
				}
				var finished, results <-chan string
				if workersFirst {
					finished = run("worker")
					must.Eventually(t, "the workers' consumers", func() bool { return r.consumers() > 0 })
					results = run("submit")
				} else {
					results = run("submit")
					r.awaitBlocked(1)
					finished = run("worker")
				}
				for seen := map[string]bool{}; len(seen) < chains; {
					seen[must.Receive(t, finished)] = true
					if stored := r.usage().Stored; stored > maxBytes+quota.Reserve(maxBytes) {
						t.Fatalf("the vhost stores %d bytes", stored)
					}
				}
				if got := must.Receive(t, results); got != strconv.Itoa(chains) {
					t.Errorf("the client has %s results", got)
				}
			})
		}
	}
}
