//go:build unix

package fixes_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var difficultNames = []string{
	"a\tb", "a\nb", "a\n", "a\n\n", "a\r", "\x1b[2Ja\x7f", "a\u202eb\u0085", "-\ta", "-", "--help", ".", "..",
	"!! ~ # * [a]  $HOME", "%s\t'\"\\", "^a\t.*$", "a,b=c/d?e%2F",
}

// command returns the first group of a pattern in a program's output, as an operator would copy it.
func (r *rig) command(output, pattern string) string {
	r.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(output)
	if match == nil {
		r.Fatalf("%s is missing in:\n%s", pattern, output)
	}
	raw := func(c rune) bool { return unicode.IsControl(c) || unicode.Is(unicode.Bidi_Control, c) }
	if !utf8.ValidString(match[1]) || strings.ContainsFunc(match[1], raw) {
		r.Errorf("%q is not safe on a terminal", match[1])
	}
	return match[1]
}

// fillQueue declares a queue with one persistent message. The default exchange routes by the exact name.
func (r *rig) fillQueue(vhost, queue string) {
	r.put(object{"durable": true}, "queues", vhost, queue)
	message := object{"routing_key": queue, "payload": "x", "payload_encoding": "string", "properties": object{"delivery_mode": amqp.Persistent}}
	r.contains(r.broker.API.Call(r, "POST", api.Path("exchanges", vhost, "amq.default", "publish"), message), "true")
}

// queueOf uses HTTP, because AMQP removes line breaks from the name of a queue.
func (r *rig) queueOf(vhost, name string) (queue struct {
	Messages int
	State    string
}) {
	r.Helper()
	r.broker.API.Get(r, api.Path("queues", vhost, name), &queue)
	return queue
}

func TestUndoWorksWithAnyName(t *testing.T) {
	r := &rig{T: t}
	r.start(brokertest.Options{})
	for _, name := range difficultNames { // of both the vhost and the queue
		t.Run(name, func(t *testing.T) {
			r := &rig{T: t, broker: r.broker}
			r.addVHost(name, "guest")
			r.fillQueue(name, name)
			for _, action := range []string{
				`purge --vhost "$1" -- "$1"`, `delete-queue --vhost "$1" -- "$1"`, `delete-messages --all --vhost "$1" -- "$1"`,
				`purge-queues --vhost "$1" -- "$2"`, `delete-vhost -- "$1"`,
			} {
				output := r.shell("firemq ctl "+action+" 2>&1", name, "^"+regexp.QuoteMeta(name)+"$")
				r.contains(r.shell(r.command(output, `undo within 24h: (.*)\n`)), "1 message restored")
				if got := r.queueOf(name, name).Messages; got != 1 {
					t.Fatalf("the queue has %d messages after the undo of %s, want 1", got, action)
				}
			}
		})
	}
}

// pauseAndDiagnose returns the commands that diagnose offers for paused queues. Each queue is in a
// vhost with the same name.
func (r *rig) pauseAndDiagnose(names ...string) (commands []string) {
	r.start(brokertest.Options{})
	for _, name := range names {
		r.addVHost(name, "guest")
		r.fillQueue(name, name)
		r.broker.API.Call(r, "PUT", api.Path("queues", name, name, "pause"), nil)
	}
	must.Eventually(r, "diagnose reports all paused queues", func() bool {
		commands = nil
		for line := range strings.Lines(r.shell("firemq ctl diagnose || :")) {
			if strings.Contains(line, "resume-queue") {
				commands = append(commands, r.command(line, `run "(.*)"\.\n`))
			}
		}
		return len(commands) == len(names)
	})
	return commands
}

func TestDiagnoseWorksWithAnyName(t *testing.T) {
	r := &rig{T: t}
	for _, command := range r.pauseAndDiagnose(difficultNames...) {
		r.shell(command)
	}
	for _, name := range difficultNames {
		if r.queueOf(name, name).State == "paused" {
			t.Errorf("queue %q is still paused", name)
		}
	}
}

// Shells drop a NUL, or end the argument there.
func TestCommandWithNULSparesSimilarNames(t *testing.T) {
	r := &rig{T: t}
	names := []string{"a", "ab", "a\x00b"}
	commands := r.pauseAndDiagnose(names...)
	commands = slices.DeleteFunc(commands, func(c string) bool { return strings.HasSuffix(c, " a") || strings.HasSuffix(c, " ab") })
	r.contains(r.shell("("+commands[0]+") 2>&1 || :"), "use the UI or the HTTP API")
	for _, name := range names {
		if r.queueOf(name, name).State != "paused" {
			t.Errorf("the command has resumed queue %q", name)
		}
	}
}

func TestHintsWorkWithAnyPath(t *testing.T) {
	for _, base := range []string{"my data's $HOME", "a\tb\xff\n"} {
		r := &rig{T: t}
		data := filepath.Join(t.TempDir(), base)
		if err := os.Mkdir(data, 0o700); err != nil {
			t.Logf("the file system refuses %q: %v", base, err) // APFS needs UTF-8
			continue
		}
		r.broker = brokertest.Start(t, brokertest.Options{Data: data})
		r.fillQueue("/", "orders")
		r.broker.Stop(t)

		asNode := []string{"--data", data, "--amqp", brokertest.AnyPort, "--fire", "off", "--http", "off"}
		for flag, value := range brokertest.ClusterSettings(t)[0] {
			asNode = append(asNode, "--"+flag, value)
		}
		r.contains(r.shell(r.command(brokertest.Run(t, "", nil, asNode...).Stderr, `convert it with: (.*); to join`)), "first node")
		refusal := brokertest.Run(t, "", nil, asNode[:8]...).Stderr
		r.contains(r.shell(r.command(refusal, `for good, run: (.*)\n`)), "standalone")

		must.Succeed(t, os.Remove(filepath.Join(data, "definitions.json")))
		refusal = brokertest.Run(t, "", nil, "repair", "--data", data, "--assign", "999=/:other").Stderr
		r.contains(r.shell(r.command(refusal, `list those with: (.*)\n`)+" 2>&1 || :"), "segment")

		config := filepath.Join(data, base)
		start := r.command(r.shell(`firemq init "$1"`, config), `start the broker with (.*)\n`)
		r.shell(strings.Replace(start, "firemq --config", "firemq config check --config", 1))
	}
}

// The default broker can have a queue with the same name.
func TestFixOfDiagnoseReachesTheDiagnosedBroker(t *testing.T) {
	other := &rig{T: t}
	other.pauseAndDiagnose("orders")
	r := &rig{T: t}
	r.pauseAndDiagnose("orders")
	r.shell(r.command(r.shell(`firemq ctl diagnose --url "$1" || :`, other.broker.API.URL), `run "(.*resume-queue.*)"\.\n`))
	if other.queueOf("orders", "orders").State == "paused" || r.queueOf("orders", "orders").State != "paused" {
		t.Error("the fix has resumed the queue of the wrong broker")
	}
}
