package ctl

import (
	"io"
	"testing"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
)

// A handover closes the connections that the old leader has served.
func TestDisconnectionFromTheAdminSocketIsTemporary(t *testing.T) {
	x := &ctl{client: &apiclient.Client{Data: "data"}}
	if err := x.explain(&apiclient.Unreachable{Socket: true, Err: io.EOF}, ops.Call{}); !isTemporary(err) {
		t.Errorf("%v would end a change of the membership", err)
	}
}
