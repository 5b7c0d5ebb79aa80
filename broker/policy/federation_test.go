package policy

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
)

func TestFederationKeys(t *testing.T) {
	name := table.StringValue("a")
	for want, definition := range map[string]table.Table{
		"not a valid federation upstream set name": {{Name: FederationSet, Value: table.IntValue(1)}},
		"not a valid regular expression":           {{Name: FederationPattern, Value: table.StringValue("(")}},
		"together":                                 {{Name: FederationUpstream, Value: name}, {Name: FederationSet, Value: name}},
	} {
		_, err := Make("p", "", definition, 0, "all", false)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		// Earlier releases imported such a policy, and their data must still open.
		_, err = Restore("p", "", definition, 0, "all", false, true)
		if err != nil {
			t.Errorf("stored %v: %v", definition, err)
		}
	}
	_, err := Make("p", "", table.Table{{Name: FederationUpstream, Value: name}}, 0, "all", true)
	if err == nil {
		t.Error("an operator policy federates")
	}
}
