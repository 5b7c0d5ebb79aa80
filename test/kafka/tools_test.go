package kafka

import (
	"regexp"
	"strings"

	"github.com/firemq/firemq/internal/must"
)

// toolStep has the command line of one of Kafka's tools, and a pattern for its output. The text
// after "<" is the standard input, with ";" for line ends. After a leading "!", the tool may fail,
// and the output includes its errors. Without the word ADDRESS, the line gets --bootstrap-server.
type toolStep struct{ command, want string }

var toolSteps = []toolStep{
	{"topics --create --topic tools --partitions 2 --config retention.ms=3600000", `Created topic tools`},
	{"console-producer --topic tools --reader-property parse.key=true --reader-property key.separator=: < k:a;k:b;k:c", `^$`},
	{"topics --list", `(?m)^tools$`},
	{"topics --describe --topic tools", `PartitionCount: 2.*retention.ms=3600000(?s:.*)Partition: 1\s+Leader: \d`},
	{"get-offsets --topic tools", `^tools:0:3\ntools:1:0\n$`},
	{"get-offsets --topic tools --time earliest", `^tools:0:0\ntools:1:0\n$`},
	{"get-offsets --topic tools --time earliest-local", `^tools:0:0\ntools:1:0\n$`},
	{"configs --alter --topic tools --add-config retention.bytes=50000000,segment.bytes=2097152", `Completed`},
	{"configs --alter --topic tools --delete-config retention.ms", `Completed`},
	{"console-consumer --topic tools --group tools --from-beginning --max-messages 2 --formatter-property print.key=true",
		`^k\ta\nk\tb\n`},
	{"console-consumer --topic tools --partition 0 --offset 2 --max-messages 1", `^c\n`},
	{"configs --describe --topic tools", `are:\n +retention.bytes=50000000 .*\n +segment.bytes=2097152 .*\n$`},
	{"topics --alter --topic tools --partitions 3", `^$`},
	{"consumer-groups --list", `(?m)^tools$`},
	{"consumer-groups --describe --group tools", `tools +tools +0 +2 +3 +1 `},
	{"consumer-groups --describe --group tools --state", `Empty +0`},
	{"consumer-groups --reset-offsets --group tools --topic tools:0 --to-earliest --execute", `tools +tools +0 +0`},
	{"consumer-groups --describe --group tools", `tools +tools +0 +0 +3 +3 `},
	{"configs --alter --entity-type groups --entity-name tools --add-config consumer.session.timeout.ms=50000", `Completed`},
	{"console-consumer --topic tools --group tools --max-messages 1 --command-property group.protocol=consumer", `^a\n`},
	{"configs --describe --entity-type groups --entity-name tools", `consumer.session.timeout.ms=50000`},
	{"consumer-groups --list --type consumer", `(?m)^tools +Consumer`},
	{"consumer-groups --describe --group tools --state", `uniform +Empty +0`},
	{"features --bootstrap-server ADDRESS describe", `transaction.version.*FinalizedVersionLevel: 2`},
	{"consumer-groups --delete --group tools", `was successful`},
	{"topics --describe --topic tools", `PartitionCount: 3`},
	{"topics --delete --topic tools", `^$`},
}

func tools(s *scene) {
	s.runTools(toolSteps)
	s.await("topic exists", false, func() any { return must.Get(s.admin.ListTopics(s.ctx))(s).Has(s.name) })
}

// runTools runs all steps in one JVM, because each start costs seconds.
func (s *scene) runTools(steps []toolStep) {
	s.Helper()
	var script string
	for _, step := range steps {
		script += step.command + "\n"
	}
	outputs := strings.Split(s.run(s.java("java/Tools.java", s.addr), script), "\x00")
	if len(outputs) != len(steps)+1 {
		s.Fatalf("got the output of %d commands, want %d: %q", len(outputs)-1, len(steps), outputs)
	}
	for i, step := range steps {
		if !regexp.MustCompile(step.want).MatchString(outputs[i]) {
			s.Errorf("%s: got %q, want %q", step.command, outputs[i], step.want)
		}
	}
}
