package main

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/server"
)

func TestHelpGroupsFlagsBySection(t *testing.T) {
	help := runWith(t.Context(), nil, "", "--help").out
	intro, _, _ := strings.Cut(help, "Usage:")
	for _, protocol := range []string{"AMQP 0-9-1", "AMQP 1.0", "MQTT", "STOMP", "stream protocol", "Kafka", "FireMQ protocol"} {
		if !strings.Contains(intro, protocol) {
			t.Errorf("the introduction does not name %s:\n%s", protocol, intro)
		}
	}
	for _, s := range server.Settings() {
		title, titled := sectionTitles[s.Section]
		if !titled {
			t.Errorf("section %s has no title", s.Section)
		}
		_, section, _ := strings.Cut(help, "\n"+title+" ["+s.Section+"]:\n")
		section, _, _ = strings.Cut(section, "\n\n")
		flag := "      --" + s.Flag + " "
		if !strings.Contains(section, flag) || strings.Count(help, "\n"+flag) != 1 {
			t.Errorf("--%s is not listed exactly once, in the section %s", s.Flag, s.Section)
		}
	}
	if sub := runWith(t.Context(), nil, "", "pub", "--help").out; strings.Contains(sub, "[listeners]") {
		t.Errorf("the help of pub lists the broker's settings:\n%s", sub)
	}
}

func TestShortHelpGuides(t *testing.T) {
	got := runWith(t.Context(), nil, "", "-h")
	if lines := strings.Count(got.out, "\n"); got.status != 0 || lines > 50 {
		t.Errorf("-h has the status %d and %d lines", got.status, lines)
	}
	for _, want := range []string{"First steps:", "\n  ctl ", "\n  doctor ", "rabbitmqctl", "(default 5672)", "firemq --help"} {
		if !strings.Contains(got.out, want) {
			t.Errorf("-h lacks %q:\n%s", want, got.out)
		}
	}
	for line := range strings.Lines(got.out) {
		if len(line) > 101 {
			t.Errorf("this line exceeds 100 columns: %s", line)
		}
	}
	for _, pair := range [][2]string{{"help", "--help"}, {"-h --help", "--help"}, {"pub -h", "pub --help"}} {
		a := runWith(t.Context(), nil, "", strings.Fields(pair[0])...)
		b := runWith(t.Context(), nil, "", strings.Fields(pair[1])...)
		if a.out != b.out {
			t.Errorf("firemq %s differs from firemq %s", pair[0], pair[1])
		}
	}
}
