package mgmt_test

import (
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/server"
)

func TestNoExpiryFinding(t *testing.T) {
	c := startWith(t, server.Options{HTTP: "127.0.0.1:0", Ephemeral: true, NodeName: "n", Rules: broker.Rules{NoExpiry: true}})
	c.finding("expiry-disabled", "firemq@n")
}
