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
