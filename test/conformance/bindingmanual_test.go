package conformance

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The queue and the prefetch of the workers in docs/sdk-bindings.md.
const (
	bindingQueue    = "work"
	bindingPrefetch = 100
)

func TestInteropCManual(t *testing.T) {
	t.Parallel()
	checkBindingWorker(t, 1, buildBindingWorker(t, "c", "worker.c"))
}

func TestInteropRubyManual(t *testing.T) {
	t.Parallel()
	checkBindingWorker(t, 1, buildBindingWorker(t, "ruby", "worker.rb"))
}

// Dart and Swift pass a signal through another thread, which races with the next jobs. Their own
// tests check the exact count.
func TestInteropDartManual(t *testing.T) {
	t.Parallel()
	dart := dartToolchain(t)
	program := filepath.Join(t.TempDir(), "main")
	saveBindingWorker(t, "dart", program+".dart")
	mustSucceed(t, dart.command(t, "dart", "compile", "kernel", "--no-link-platform",
		"--packages=sdk/dart/.dart_tool/package_config.json", program+".dart"))
	checkBindingWorker(t, bindingPrefetch-1, func() *exec.Cmd { return dart.command(t, "dart", program+".dill") })
}

func TestInteropSwiftManual(t *testing.T) {
	swift := swiftToolchain(t)
	program := filepath.Join(t.TempDir(), "main")
	saveBindingWorker(t, "swift", program+".swift")
	mustSucceed(t, swift.command(t, "sh", "-c", `swiftc -swift-version 6 -warnings-as-errors "$1.swift" -o "$1" \
		-I "$2Modules" "$2"FireMQ.build/*.o -I sdk/swift/Sources/CFireMQ -I .cache/c/include -L .cache/c/lib`,
		"sh", program, swiftBuilt))
	checkBindingWorker(t, bindingPrefetch-1, func() *exec.Cmd {
		return swift.command(t, "env", "LD_LIBRARY_PATH=.cache/c/lib", program)
	})
}

// saveBindingWorker writes the page's program in a language to file. It returns the page's first
// commands, which install the library, and the commands that follow the program.
func saveBindingWorker(t *testing.T, language, file string) (install, commands string) {
	t.Helper()
	page := must.Get(os.ReadFile(filepath.Join(brokertest.Root(), "docs", "sdk-bindings.md")))(t)
	const shell = "```console\n(.*?)\n```"
	blocks := regexp.MustCompile("(?s)" + shell + ".*?```" + language + "\n(.*?)```\n\n(?:" + shell + ")?").FindSubmatch(page)
	if blocks == nil {
		t.Fatalf("the page has no %s program", language)
	}
	must.Succeed(t, os.WriteFile(file, blocks[2], 0o600))
	prompt := regexp.MustCompile(`(?m)^\$ `)
	return string(prompt.ReplaceAll(blocks[1], nil)), string(prompt.ReplaceAll(blocks[3], nil))
}

// buildBindingWorker runs the page's commands except the last, which starts the worker.
func buildBindingWorker(t *testing.T, language, file string) func() *exec.Cmd {
	t.Helper()
	dir, env := copyBindings(t)
	install, commands := saveBindingWorker(t, language, filepath.Join(dir, file))
	shell := func(script string) *exec.Cmd {
		cmd := bindingCommand(t, env, "sh", "-ec", install+"\n"+script)
		cmd.Dir = dir
		return cmd
	}
	last := strings.LastIndexByte(commands, '\n') + 1
	mustSucceed(t, shell(commands[:last]))
	return func() *exec.Cmd { return shell("exec " + commands[last:]) }
}

// checkBindingWorker signals an idle worker, and then workers that are in their first job with a
// full buffer. With a delivery limit of 0, any return that counted would remove its job.
func checkBindingWorker(t *testing.T, maxHandled int, worker func() *exec.Cmd) {
	broker := brokertest.Start(t, brokertest.Options{})
	broker.API.Call(t, "PUT", "/api/policies/%2F/limit", map[string]any{
		"pattern":    bindingQueue,
		"definition": map[string]any{"delivery-limit": 0, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"},
	})
	conn := must.Get(amqp.Dial(broker.AMQPURL))(t)
	defer conn.Close()
	ch := must.Get(conn.Channel())(t)
	must.Get(ch.QueueDeclare("dead", true, false, false, false, nil))(t)
	awaitReady := func(queue string, want int) {
		t.Helper()
		must.Eventually(t, "the length of "+queue, func() bool {
			state := must.Get(ch.QueueDeclarePassive(queue, true, false, false, false, nil))(t)
			return state.Messages == want
		})
	}
	start := func() (*exec.Cmd, io.Reader) {
		cmd := worker()
		cmd.Env = append(cmd.Env, "FIREMQ_URL="+broker.FireURL)
		cmd.Stderr = os.Stderr
		out := must.Get(cmd.StdoutPipe())(t)
		must.Succeed(t, cmd.Start())
		return cmd, out
	}

	idle, _ := start()
	must.Eventually(t, "the worker's queue", func() bool {
		_, err := broker.API.Try("GET", "/api/queues/%2F/"+bindingQueue, nil)
		return err == nil
	})
	must.Succeed(t, ch.Publish("", bindingQueue, false, false, amqp.Publishing{}))
	awaitReady("dead", 1)
	must.Succeed(t, idle.Process.Signal(syscall.SIGTERM))
	must.Succeed(t, idle.Wait())

	// A job exceeds the 16 pages of a pipe, so the handler blocks until the test reads its output.
	job := amqp.Publishing{Body: bytes.Repeat([]byte("x"), 24*os.Getpagesize())}
	queued := 0
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		for ; queued <= bindingPrefetch; queued++ {
			must.Succeed(t, ch.Publish("", bindingQueue, false, false, job))
		}
		busy, out := start()
		must.Get(out.Read(make([]byte, 1)))(t)
		awaitReady(bindingQueue, 1)
		must.Succeed(t, busy.Process.Signal(signal))
		printed := must.Get(io.ReadAll(out))(t)
		must.Succeed(t, busy.Wait())
		handled := bytes.Count(printed, []byte("\n"))
		t.Logf("%v: the worker handled %d jobs", signal, handled)
		if handled < 1 || handled > maxHandled {
			t.Errorf("want 1 to %d jobs", maxHandled)
		}
		queued -= handled
		awaitReady(bindingQueue, queued)
	}

	// A return that counts proves that the limit was in effect.
	taken, _, err := ch.Get(bindingQueue, false)
	must.Succeed(t, err)
	must.Succeed(t, taken.Reject(true))
	awaitReady("dead", 2)
}
