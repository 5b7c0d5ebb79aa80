package kafka

import (
	"regexp"
	"strings"

	"github.com/firemq/firemq/test/internal/must"
)

// toolSteps has the command lines of Kafka's tools, and a pattern for the output of each. The text
// after "<" is the standard input, with ";" for line ends.
var toolSteps = []struct{ command, want string }{
	{"topics --create --topic tools --partitions 2 --config retention.ms=3600000", `Created topic tools`},
	{"console-producer --topic tools --property parse.key=true --property key.separator=: < k:a;k:b;k:c", `^$`},
	{"topics --list", `(?m)^tools$`},
	{"topics --describe --topic tools", `PartitionCount: 2.*retention.ms=3600000(?s:.*)Partition: 1\s+Leader: \d`},
	{"get-offsets --topic tools", `^tools:0:3\ntools:1:0\n$`},
	{"get-offsets --topic tools --time earliest", `^tools:0:0\ntools:1:0\n$`},
	{"configs --alter --topic tools --add-config retention.bytes=50000000,segment.bytes=2097152", `Completed`},
	{"configs --alter --topic tools --delete-config retention.ms", `Completed`},
	{"console-consumer --topic tools --group tools --from-beginning --max-messages 2 --property print.key=true",
		`^k\ta\nk\tb\n`},
	{"console-consumer --topic tools --partition 0 --offset 2 --max-messages 1", `^c\n`},
	{"configs --describe --topic tools", `are:\n +retention.bytes=50000000 .*\n +segment.bytes=2097152 .*\n$`},
	{"topics --alter --topic tools --partitions 3", `^$`},
	{"consumer-groups --list", `(?m)^tools$`},
	{"consumer-groups --describe --group tools", `tools +tools +0 +2 +3 +1 `},
	{"consumer-groups --describe --group tools --state", `Empty +0`},
	{"consumer-groups --reset-offsets --group tools --topic tools:0 --to-earliest --execute", `tools +tools +0 +0`},
	{"consumer-groups --describe --group tools", `tools +tools +0 +0 +3 +3 `},
	{"consumer-groups --delete --group tools", `was successful`},
	{"topics --describe --topic tools", `PartitionCount: 3`},
	{"topics --delete --topic tools", `^$`},
}

// tools runs all steps in one JVM, because each start costs seconds.
func tools(s *scene) {
	var script string
	for _, step := range toolSteps {
		script += step.command + "\n"
	}
	outputs := strings.Split(s.run(s.java("java/Tools.java", s.addr), script), "\x00")
	if len(outputs) != len(toolSteps)+1 {
		s.Fatalf("got the output of %d commands, want %d: %q", len(outputs)-1, len(toolSteps), outputs)
	}
	for i, step := range toolSteps {
		if !regexp.MustCompile(step.want).MatchString(outputs[i]) {
			s.Errorf("%s: got %q, want %q", step.command, outputs[i], step.want)
		}
	}
	s.await("topic exists", false, func() any { return must.Get(s.admin.ListTopics(s.ctx))(s).Has(s.name) })
}
