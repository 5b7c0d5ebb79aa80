package mqtt

import (
	"io"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/vfs"
)

// publishOverAMQP sends a persistent message to the topic t. Its header selects the QoS of the delivery.
func (f *fixture) publishOverAMQP(qos uint64) {
	ch, e := f.admin.Open(1, nil)
	if e != nil {
		f.Fatal(e)
	}
	defer ch.Close()
	headers := table.Table{{Name: headerQoS, Value: table.Value{Kind: table.Int8, Num: qos}}}
	properties := table.Properties{Has: table.HasDeliveryMode | table.HasHeaders, DeliveryMode: 2, Headers: headers}
	if e := ch.Publish(f.hub.broker.NewPublish(&properties, "amq.topic", "t", []byte("x"))); e != nil {
		f.Fatal(e)
	}
	ch.Flush()
	f.admin.EndTurn()
}

func TestQoS2IsNeverDeliveredEarly(t *testing.T) {
	overMQTT := func(qos byte) func(*fixture, *peer) {
		return func(_ *fixture, publisher *peer) {
			publisher.send(encode(wire.TypePublish|qos<<1, text("t"), []byte{0, 1}, []byte("x")))
		}
	}
	asWill := func(qos byte) func(*fixture, *peer) {
		return func(f *fixture, _ *peer) {
			const cleanWithWill = 2 | 4
			p := f.dial()
			p.send(encode(wire.TypeConnect, text("MQTT"), []byte{4, cleanWithWill | qos<<3, 0, 0}, text("lost"), text("t"), text("x")))
			f.settle(nil)
			f.peers = f.peers[:len(f.peers)-1]
			p.session.OnClose(io.EOF)
		}
	}
	overAMQP := func(qos uint64) func(*fixture, *peer) {
		return func(f *fixture, _ *peer) { f.publishOverAMQP(qos) }
	}
	for _, subscriber := range []struct {
		name, filter string
		clean        bool
	}{
		{"persistent", "t", false},
		{"shared and persistent", "$share/g/t", false},
		{"shared and clean", "$share/g/t", true},
	} {
		for _, c := range []struct {
			name         string
			publish      func(*fixture, *peer)
			subscribeQoS byte
			early        bool
		}{
			{"QoS 1", overMQTT(1), 2, true},
			{"published with QoS 2", overMQTT(2), 1, false},
			{"will with QoS 1", asWill(1), 1, true},
			{"will with QoS 2", asWill(2), 1, false},
			{"AMQP delivered with QoS 1", overAMQP(2), 1, true},
			{"AMQP delivered with QoS 2", overAMQP(2), 2, false},
		} {
			t.Run(subscriber.name+"/"+c.name, func(t *testing.T) {
				var syncs vfs.Gate
				options := broker.Options{FS: &vfs.Faults{FS: vfs.NewMem(), Check: syncs.Check}}
				private.Of(&options).SetDeliverEarly(true)
				withFixtureOf(t, options, func(f *fixture) {
					defer syncs.Open()
					publisher, p := f.connect("publisher", true), f.connect("subscriber", subscriber.clean)
					p.send(encode(wire.TypeSubscribe, []byte{0, 1}, text(subscriber.filter), []byte{c.subscribeQoS}))
					f.settle(nil)
					f.expect(p, wire.TypeSuback)
					syncs.Shut()
					c.publish(f, publisher)
					f.settle(nil)
					f.expect(publisher)
					if !c.early {
						f.expect(p)
						syncs.Open()
						f.settle(nil)
					}
					f.expect(p, wire.TypePublish)
				})
			})
		}
	}
}
