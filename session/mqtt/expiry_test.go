package mqtt

import (
	"io"
	"testing"
	"time"

	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

func TestDeletingItsQueueEndsASession(t *testing.T) {
	deleteQueue := func(f *fixture) {
		if _, e := f.admin.DeleteQueue("mqtt-subscription-cqos1", false, false); e != nil {
			f.Fatal(e)
		}
	}
	for name, steps := range map[string]func(*fixture, *peer){
		"offline": func(f *fixture, p *peer) {
			p.session.OnClose(io.EOF)
			deleteQueue(f)
		},
		"connected": func(f *fixture, p *peer) {
			deleteQueue(f)
			f.settle(nil)
			p.session.OnClose(io.EOF)
		},
		"after a restart": func(f *fixture, p *peer) {
			f.restartHub(p)
			deleteQueue(f)
		},
		"before a restart": func(f *fixture, p *peer) {
			p.session.OnClose(io.EOF)
			f.hub.Close()
			deleteQueue(f)
			f.restartHub(p)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.connect("without a queue", false).session.OnClose(io.EOF)
				p := f.connect("c", false)
				p.send(filterPacket(wire.TypeSubscribe, "a", "$share/g/b"))
				f.settle(nil)
				steps(f, p)
				time.Sleep(time.Second) // of the bubble's clock, for the sweep's timer
				f.settle(nil)
				if _, exists := f.hub.Session("/", "c"); exists {
					f.Fatal("the session still exists")
				}
				if f.vhost.subscriptions.Load() != 0 || f.vhost.hasQueue("mqtt-shared-g/b") {
					f.Error("the session's subscriptions still exist")
				}
				if records := f.vhost.state.Records(); len(records) != 1 {
					f.Errorf("got %d records, want only that of the other session", len(records))
				}
			})
		})
	}
}
