package kafka

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// run returns the standard output of a command that must succeed.
func (s *scene) run(cmd *exec.Cmd, input string) string {
	s.Helper()
	var stderr bytes.Buffer
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &stderr
	cmd.SysProcAttr = harness.DieWithParent(syscall.SIGKILL)
	out, err := cmd.Output()
	if err != nil {
		s.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func (s *scene) java(args ...string) *exec.Cmd {
	return brokertest.KafkaJava(s.ctx, s, slices.Concat(quickJVM, args)...)
}

func javaClient(s *scene) {
	s.equal("output", s.run(s.java("java/Scenarios.java", s.addr, s.name), ""), "passed\n")
}

// pythonClient runs the scenario of the library that the scene is named after.
func pythonClient(s *scene) {
	pythonScript(strings.ReplaceAll(s.name, "-", "_") + "_scenario.py")(s)
}

// pythonScript returns a scenario that runs a script of the directory python.
func pythonScript(name string) func(*scene) {
	return func(s *scene) {
		python := brokertest.Need(s, ".cache", "python-kafka", "bin", "python")
		s.equal("output", s.run(exec.CommandContext(s.ctx, python, "python/"+name, s.addr, s.name), ""), "passed\n")
	}
}

func kcat(s *scene) {
	program := brokertest.Need(s, "/usr/bin/kcat")
	run := func(input, args string) string {
		s.Helper()
		args = "-b " + s.addr + " " + strings.ReplaceAll(args, "NAME", s.name)
		return s.run(exec.CommandContext(s.ctx, program, strings.Fields(args)...), input)
	}
	// The first command creates the topic.
	var want string
	for i, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		run("key:"+compressible(i)+"\n", "-P -t NAME -K : -H a=1 -H a=2 -z "+codec)
		want += fmt.Sprintf("%d|key|%s|a=1,a=2\n", i, compressible(i))
	}
	// librdkafka silently sends uncompressed batches if the broker lacks certain API versions.
	for i, r := range s.read(0, 0, 5) {
		s.equal("codec", r.Attrs.CompressionType(), i)
	}
	run("key:\n", "-P -t NAME -K : -Z -X enable.idempotence=true")
	want += "5|key|NULL|\n"

	const format = ` -e -q -Z -f %o|%k|%s|%h\n`
	s.equal("consumer", run("", "-C -t NAME"+format), want)
	s.equal("last record", run("", "-C -t NAME -o -1"+format), "5|key|NULL|\n")
	s.equal("group", run("", "-G NAME -X auto.offset.reset=earliest"+format+" NAME"), want)
	s.equal("committed offsets", s.committed(s.name), "map[0:6]")
	s.equal("offset by timestamp", run("", "-Q -t NAME:0:1"), "kcat [0] offset 0\n")
	s.equal("metadata", strings.Contains(run("", "-L"), `topic "kcat" with 1 partitions`), true)
}
