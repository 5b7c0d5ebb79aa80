package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/server"
)

func TestBannerAlignsWebSocketListeners(t *testing.T) {
	o := server.Options{AMQP: "127.0.0.1:0", Ephemeral: true}
	o.MQTT.WebSocket, o.STOMP.WebSocket = "127.0.0.1:0", "127.0.0.1:0"
	s, err := server.Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(t.Context())
	var b strings.Builder
	writeBanner(&b, s, o, time.Second)
	want := `  AMQP 0-9-1       amqp://\S+\n  MQTT, WebSocket  ws://localhost:\d+/ws\n  STOMP, WebSocket ws://localhost:\d+/ws\n`
	if !regexp.MustCompile(want).MatchString(b.String()) {
		t.Errorf("the banner does not match %s:\n%s", want, &b)
	}
}
