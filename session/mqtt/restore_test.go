package mqtt

import (
	"io"
	"testing"

	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

func TestSessionsReturnWithTheirVHost(t *testing.T) {
	withFixture(t, func(f *fixture) {
		b := f.hub.broker
		f.retain("kept", "value", 0)
		p := f.connect("sensor", false)
		p.send(filterPacket(0x82, "news"))
		f.settle(nil)
		f.expect(p, wire.TypeSuback)
		p.session.OnClose(io.EOF)
		f.peers = nil

		b.DeleteVHost("/")
		if s := f.hub.Stats(); s != (Stats{}) {
			f.Fatalf("a deleted vhost counts: %+v", s)
		}
		if _, e := b.Trash().RestoreVHost("/", 0, nil); e != nil {
			f.Fatal(e)
		}
		p = f.connect("sensor", false)
		f.connect("publisher", true).send(publishPacket("news", "back"))
		f.settle(nil)
		f.expect(p, wire.TypePublish)
		p.send(filterPacket(0x82, "kept"))
		f.settle(nil)
		f.expect(p, wire.TypeSuback, wire.TypePublish)
	})
}
