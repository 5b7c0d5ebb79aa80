package nodename

import "testing"

func TestOn(t *testing.T) {
	for v, want := range map[Variables]string{
		{}:                               "rabbit@mq1",
		{Name: "hare"}:                   "hare@mq1",
		{Name: "hare@a.b"}:               "hare@a.b",
		{UseLongName: "true"}:            "rabbit@mq1.example.com",
		{UseLongName: "false"}:           "rabbit@mq1",
		{Name: "hare", UseLongName: "1"}: "hare@mq1.example.com",
	} {
		if got := v.On("mq1.example.com"); got != want {
			t.Errorf("%+v: got %s, want %s", v, got, want)
		}
	}
}
