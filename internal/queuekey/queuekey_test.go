package queuekey

import (
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
)

func TestRowsAreComplete(t *testing.T) {
	for _, k := range All {
		kind := k.Value.Kind
		hasUsualReason := kind == Any || kind == Boolean || kind == Text || kind == Integer && k.Value.Min <= 1
		for problem, found := range map[string]bool{
			"repeats a name":                    Named(k.Name) != k || k.Kafka != "" && OfKafka(k.Kafka) != k,
			"needs either Help or Ignored":      (k.Help == "") == (k.Ignored == ""),
			"needs Argument or Policy":          k.Argument|k.Policy == 0,
			"needs Refusal":                     k.Argument != 0 && k.Check != Never && !hasUsualReason && k.Refusal == "",
			"needs both Policy and Noun":        (k.Policy == 0) != (k.Noun == ""),
			"needs Merge":                       k.Argument != 0 && k.Policy != 0 && k.Ignored == "" && k.Merge == 0,
			"needs Format":                      k.Argument != 0 && k.Policy != 0 && k.Check != Always && k.Format == 0,
			"needs Argument":                    k.Argument == 0 && (k.STOMP || k.Kafka != "" || k.Loss || k.UI != UI{}),
			"needs UI.Label":                    k.UI != UI{} && k.UI.Label == "",
			"has a type that forms cannot send": k.UI.Form != "" && kind == Boolean,
		} {
			if found {
				t.Errorf("%s %s", k.Name, problem)
			}
		}
	}
}

func TestPolicyFormat(t *testing.T) {
	for _, c := range []struct {
		definition       table.Table
		native, rabbitMQ int
	}{
		{table.Table{{Name: "max-length"}, {Name: "ha-mode"}, {Name: "local-retention-ms"}}, 0, 0},
		{table.Table{{Name: "delayed-retry-min"}}, dataformat.RabbitMQ43, 0},
		{table.Table{{Name: "retention-ms"}, {Name: "cleanup-policy"}}, dataformat.RabbitMQ43, dataformat.Cleanup},
	} {
		got := [2]int{PolicyFormat(c.definition, false), PolicyFormat(c.definition, true)}
		if got != [2]int{c.native, c.rabbitMQ} {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
