package ctl

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestTrashTimesAcceptDatesAndRefuseLargeBareAges(t *testing.T) {
	parse := func(args ...string) (*trashPick, error) {
		pick, c := new(trashPick), new(cobra.Command)
		pick.flags(c)
		return pick, c.ParseFlags(args)
	}
	pick, err := parse("--since", "2027-01-04", "--until", "2027-01-04")
	if err != nil || pick.Since.Value != "2027-01-04T00:00:00Z" || pick.Until.Value != "2027-01-04T23:59:59Z" {
		t.Errorf("a date selects %v to %v: %v", pick.Since, pick.Until, err)
	}
	for _, age := range []string{"3600", "7d", "1d12h", "20270104s"} {
		if _, err := parse("--since", age); err != nil {
			t.Errorf("%s: %v", age, err)
		}
	}
	for _, number := range []string{"20270104", "1799020800"} {
		if _, err := parse("--since", number); err == nil || !strings.Contains(err.Error(), "an age with a unit") {
			t.Errorf("%s: got %v", number, err)
		}
	}
}
