package findings

import "testing"

func TestCommandInAFindingCanBePasted(t *testing.T) {
	for _, c := range [][3]string{
		{"/", "billing-1", `firemq ctl verb billing-1`},
		{"my host", "a", `firemq ctl verb --vhost 'my host' a`},
		{"/", "it's $x", `firemq ctl verb 'it'\''s $x'`},
		{"/", "-a", `firemq ctl verb -- -a`},
	} {
		if got := ctlCommand("verb", c[0], c[1]); got != c[2] {
			t.Errorf("got %s, want %s", got, c[2])
		}
	}
}
