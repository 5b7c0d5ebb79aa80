package bucket_test

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const storeVariable = "TEST_SIMULATED_STORE"

// storeReport is the state of the simulated store.
type storeReport struct {
	Config  bucket.Config
	Stats   bucket.Stats
	Created map[string]time.Time
}

// init turns the test binary into the store, which writes a report for each line of its input.
func init() {
	if os.Getenv(storeVariable) == "" {
		return
	}
	server, err := buckettest.Listen(brokertest.AnyPort)
	if err != nil {
		panic(err)
	}
	server.SetSpeed(buckettest.TypicalLatency, buckettest.TypicalRate)
	requests := bufio.NewScanner(os.Stdin)
	for requests.Scan() {
		json.NewEncoder(os.Stdout).Encode(storeReport{server.Config("mq"), server.Stats(), server.Created()})
	}
	os.Exit(0)
}

// simulatedStore runs in its own process with a low priority, because a real store takes no CPU time
// from the broker and its clients. In the client's process, it would cause most of the measured latency.
func simulatedStore(b *testing.B) (report func() storeReport, _ bucket.Config) {
	cmd := exec.Command("nice", "-n", "19", must.Get(os.Executable())(b))
	cmd.Env = []string{storeVariable + "=1"}
	cmd.Stderr = os.Stderr
	requests := must.Get(cmd.StdinPipe())(b)
	responses := json.NewDecoder(must.Get(cmd.StdoutPipe())(b))
	must.Succeed(b, cmd.Start())
	b.Cleanup(func() {
		requests.Close()
		must.Succeed(b, cmd.Wait())
	})
	report = func() (r storeReport) {
		must.Get(io.WriteString(requests, "\n"))(b)
		must.Succeed(b, responses.Decode(&r))
		return r
	}
	return report, report().Config
}
