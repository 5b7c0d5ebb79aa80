//go:build unix

// Package fixes_test provokes findings in broker processes, and pastes their commands into a shell.
package fixes_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// These names mean something to a shell, to a parser of flags and to a format.
const (
	vhost = "-it's a $vhost"
	name  = "-a 'b' \"c\" $(echo d) `echo e` %s; * \\"
)

type object = map[string]any

// coverage records which of the commands that findings can offer have succeeded.
type coverage struct {
	mu  sync.Mutex
	ran map[string]bool // guarded by mu
}

// newCoverage reads the source, because this module cannot import that package.
func newCoverage(t *testing.T) *coverage {
	c := &coverage{ran: map[string]bool{}}
	declaration := regexp.MustCompile(`\bfiremq\("([^"]+)"\)`)
	for _, file := range must.Get(filepath.Glob(filepath.Join(brokertest.Root(), "mgmt/internal/findings/*.go")))(t) {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, m := range declaration.FindAllSubmatch(must.Get(os.ReadFile(file))(t), -1) {
			c.ran[string(m[1])] = false
		}
	}
	return c
}

// add marks the longest declared command that words start with.
func (c *coverage) add(t *testing.T, words []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := len(words); n > 0; n-- {
		command := strings.Join(words[:n], " ")
		if _, declared := c.ran[command]; declared {
			c.ran[command] = true
			return
		}
	}
	t.Errorf("package findings does not declare %q", words)
}

// rig is the operator of one scenario.
type rig struct {
	*testing.T
	coverage *coverage
	broker   *brokertest.Broker
}

// start runs a broker with the vhost.
func (r *rig) start(o brokertest.Options) {
	o.Data = r.TempDir()
	r.broker = brokertest.Start(r, o)
	r.addVHost(vhost, "guest")
}

func (r *rig) addVHost(vhost, user string) {
	r.put(object{}, "vhosts", vhost)
	r.put(object{"configure": ".*", "write": ".*", "read": ".*"}, "permissions", vhost, user)
}

// startWithQueue also declares the queue, and publishes one message with 10 kB of headers to it.
func (r *rig) startWithQueue(args object) {
	r.start(brokertest.Options{})
	r.declare(name, args)
	r.publish("", name, amqp.Publishing{Body: []byte("payload"), Headers: amqp.Table{"trace": strings.Repeat("x", 10_000)}})
}

func (r *rig) put(body object, resource string, names ...string) {
	r.Helper()
	r.broker.API.Call(r, "PUT", api.Path(resource, names...), body)
}

func (r *rig) declare(queue string, args object) {
	r.Helper()
	r.put(object{"durable": true, "arguments": args}, "queues", vhost, queue)
}

func deadLetterTo(queue string) object {
	return object{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

// channel has a connection of its own. A frame size of 0 accepts the broker's.
func (r *rig) channel(frameSize int) *amqp.Channel {
	conn := must.Get(amqp.DialConfig(r.broker.AMQPURL, amqp.Config{Vhost: vhost, FrameSize: frameSize}))(r)
	r.Cleanup(func() { conn.Close() })
	return must.Get(conn.Channel())(r)
}

func (r *rig) publish(exchange, key string, m amqp.Publishing) {
	ch := r.channel(0)
	must.Succeed(r, ch.Confirm(false))
	if !must.Get(ch.PublishWithDeferredConfirm(exchange, key, false, false, m))(r).Wait() {
		r.Fatal("the publish was refused")
	}
}

func (r *rig) consume(ch *amqp.Channel) <-chan amqp.Delivery {
	return must.Get(ch.Consume(name, "worker", false, false, false, false, nil))(r)
}

func (r *rig) awaitReady(queue string, want int) {
	r.Helper()
	ch := r.channel(0)
	must.Eventually(r, "the ready messages of "+queue, func() bool {
		return must.Get(ch.QueueDeclarePassive(queue, true, false, false, false, nil))(r).Messages == want
	})
}

func (r *rig) finding(code string) *ops.Finding {
	var report ops.Report
	r.broker.API.Get(r, "/api/health/report?patience=0", &report)
	for _, f := range report.Findings {
		if f.Code == code {
			return &f
		}
	}
	return nil
}

// commands waits for a finding, and returns its fixes without the pages.
func (r *rig) commands(code string) []ops.Fix {
	r.Helper()
	var f *ops.Finding
	must.Eventually(r, "the finding "+code, func() bool {
		f = r.finding(code)
		return f != nil
	})
	fixes := slices.DeleteFunc(f.Fixes, func(fix ops.Fix) bool { return fix.Page != "" })
	if len(fixes) == 0 {
		r.Fatalf("%s has no command: %s", code, f.Action)
	}
	for _, fix := range fixes {
		r.contains(f.Action, fix.Text)
	}
	return fixes
}

// follow runs all commands of a finding, and returns their output.
func (r *rig) follow(code string, values ...string) (output string) {
	r.Helper()
	for _, fix := range r.commands(code) {
		output += r.paste(fix, values...)
	}
	return output
}

// resolve also waits for the finding to end.
func (r *rig) resolve(code string, values ...string) {
	r.Helper()
	r.follow(code, values...)
	r.awaitEnd(code)
}

func (r *rig) awaitEnd(code string) {
	r.Helper()
	must.Eventually(r, "the end of "+code, func() bool { return r.finding(code) == nil })
}

// paste runs the text of a fix. It appends values in place of the placeholders.
func (r *rig) paste(fix ops.Fix, values ...string) string {
	r.Helper()
	words := r.shell(`printf '%s\n' ` + strings.TrimPrefix(fix.Text, "firemq "))
	if words != strings.Join(fix.Command, "\n")+"\n" {
		r.Fatalf("the shell splits %s into %q, want %q", fix.Text, words, fix.Command)
	}
	placeholders := strings.Join(fix.Command[len(fix.Command)-fix.Placeholders:], " ")
	output := r.shell(strings.TrimSuffix(fix.Text, placeholders)+` "$@"`, values...)
	r.coverage.add(r.T, fix.Command)
	return output
}

// pasteFixed runs a command without its finding. That suffices only if the command has no names.
func (r *rig) pasteFixed(command string, values ...string) string {
	r.Helper()
	return r.paste(ops.Fix{Command: strings.Fields(command), Text: "firemq " + command}, values...)
}

// shell runs a line with the broker's environment, and with only firemq and its links on the path.
func (r *rig) shell(line string, args ...string) string {
	r.Helper()
	bin := r.TempDir()
	for _, program := range []string{"firemq", "rabbitmqctl", "rabbitmq-upgrade"} {
		must.Succeed(r, os.Symlink(brokertest.Binary(r), filepath.Join(bin, program)))
	}
	env := []string{"PATH=" + bin, "FIREMQ_DATA=" + r.broker.Options.Data, "FIREMQ_HTTP_URL=" + r.broker.HTTPURL}
	env = append(env, r.broker.Options.Env...)
	result := brokertest.RunBinary(r, "/bin/sh", "", env, append([]string{"-c", line, "sh"}, args...)...)
	if result.Code != 0 {
		r.Fatalf("%s: %+v", line, result)
	}
	return result.Stdout
}

func (r *rig) contains(text, want string) {
	r.Helper()
	if !strings.Contains(text, want) {
		r.Errorf("%q is missing in:\n%s", want, text)
	}
}
