package ctl

import (
	"strconv"
	"testing"

	"github.com/firemq/firemq/mgmt/api"
)

func TestDeadLetterPagesAddUp(t *testing.T) {
	total := deadLetters{byCause: map[[2]string]*api.DeadLetterGroup{}}
	for at := range int64(2) {
		for i := range maxGroups + 1 {
			total.add(&api.DeadLetters{Groups: []api.DeadLetterGroup{{SourceQueue: strconv.Itoa(i), Messages: 3, OldestAt: at + 1, NewestAt: at + 1}}})
		}
	}
	want := api.DeadLetterGroup{SourceQueue: "0", Messages: 6, OldestAt: 1, NewestAt: 2}
	if len(total.Groups) != maxGroups || total.Omitted != 6 || *total.Groups[0] != want {
		t.Errorf("got %d groups, %d omitted, first %+v", len(total.Groups), total.Omitted, total.Groups[0])
	}
}
