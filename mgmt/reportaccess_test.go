package mgmt_test

import (
	"strings"
	"testing"
)

func TestReportHidesOtherUsersClients(t *testing.T) {
	c := start(t)
	c.want(201, "PUT", "/queues/%2F/q", object{})
	for range 2 {
		c.want(200, "POST", "/exchanges/%2F/amq.default/publish", message("q", "x"))
	}
	ch := dial(t, c)
	if err := ch.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "private-tag", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	<-deliveries
	for tag, visible := range map[string]bool{"management": false, "policymaker": false, "monitoring": true} {
		body := c.addUser(tag, tag).grant("/", "", "", "").want(200, "GET", "/health/report?patience=0", nil).body
		if !strings.Contains(body, "consumer-stuck") {
			t.Errorf("%s sees no finding: %s", tag, body)
		}
		for _, detail := range []string{"private-tag", "guest", "127.0.0.1"} {
			if strings.Contains(body, detail) != visible {
				t.Errorf("%s: want visibility of %q to be %t: %s", tag, detail, visible, body)
			}
		}
	}
}
