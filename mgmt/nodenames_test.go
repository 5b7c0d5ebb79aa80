package mgmt

import (
	"cmp"
	"testing"
)

func TestFindMember(t *testing.T) {
	members := []string{"firemq@mq1", "firemq@mq2.a", "firemq@hare-mq1", "firemq@mq3.a", "firemq@mq3.b", "firemq@10.0.0.1"}
	for name, want := range map[string]string{
		"rabbit@MQ1.example.com": members[0], "rabbit@localhost": members[0], "rabbit@mq2": members[1], "hare@mq1": members[2],
		"rabbit@mq3.b": members[4], "rabbit@mq3": "", "rabbit@mq2.b": "", "rabbit@10": "", "mq1": "",
	} {
		if got := findMember(name, members); got != cmp.Or(want, name) {
			t.Errorf("%s becomes %s, want %q", name, got, want)
		}
	}
}
