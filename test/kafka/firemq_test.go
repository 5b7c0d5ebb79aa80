package kafka

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// node is a FireMQ process whose Kafka address and data outlive a restart.
type node struct {
	*brokertest.Broker
	name    string // in a cluster
	addr    string
	options brokertest.Options
}

// usedPorts keeps tests from taking the port of a node that is down.
var usedPorts sync.Map

func freeAddress(t *testing.T) string {
	for {
		port, err := ports.Free(1)
		if err != nil {
			t.Fatal(err)
		}
		_, used := usedPorts.LoadOrStore(port[0], true)
		if !used {
			return fmt.Sprint("127.0.0.1:", port[0])
		}
	}
}

func newNode(t *testing.T, flags ...string) *node {
	addr := freeAddress(t)
	flags = append(flags, "--kafka", addr, "--shutdown-timeout=1s")
	return &node{addr: addr, options: brokertest.Options{Data: t.TempDir(), Flags: flags}}
}

func startFireMQ(t *testing.T, flags ...string) *node {
	n := newNode(t, flags...)
	n.start(t)
	return n
}

func (n *node) start(t *testing.T) { n.Broker = brokertest.Start(t, n.options) }

// api calls the management API and returns the body of a successful response.
func (n *node) api(method, path, body string) (string, error) {
	return n.apiAs("guest", "guest", method, path, body)
}

func (n *node) apiAs(user, password, method, path, body string) (string, error) {
	request := must(http.NewRequest(method, n.HTTPURL+"/api/"+path, strings.NewReader(body)))
	request.SetBasicAuth(user, password)
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := (&http.Client{Timeout: timeout}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		return "", fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return string(text), err
}

func writeFile(t *testing.T, content []byte) string {
	name := filepath.Join(t.TempDir(), "file")
	check(os.WriteFile(name, content, 0o600))
	return name
}
