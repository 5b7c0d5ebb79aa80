package quota

import (
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

// fill publishes until the vhost is full, and returns the number of messages.
func (r rig) fill(publish publisher, size int) (messages int) {
	for ; r.usage().Stored < limit; messages++ {
		must.Succeed(r.t, publish(make([]byte, size)))
	}
	return messages
}

func TestWorkerCanPublishBeforeItConsumes(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, r rig) {
		for _, p := range protocols {
			if p.args != nil { // a stream is never short
				continue
			}
			r.run(t, p.name, func(r rig) {
				r.declare("jobs", nil)
				r.declare("status", nil)
				r.setLimit(quota.MaxBytes, limit)
				r.fill(r.amqpPublisher("jobs"), 10*bodySize)
				must.Succeed(r.t, p.connect(r, "status")([]byte("online")))
			})
		}
	})
}

func (r rig) mqttWorker(id string, onJob func()) *paho.Client {
	received := func(paho.PublishReceived) (bool, error) {
		onJob()
		return true, nil
	}
	c := paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(r.socket("mqtt")), PacketTimeout: must.Timeout,
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){received},
	})
	session := &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}
	must.Get(c.Connect(r.t.Context(), &paho.Connect{ClientID: id, KeepAlive: 600, Properties: session}))(r.t)
	return c
}

func TestMQTTWorkerAnnouncesItselfAndDrains(t *testing.T) {
	r := start(t, 1)
	share := &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "$share/workers/jobs", QoS: 1}}}
	offline := r.mqttWorker("first", func() {})
	must.Get(offline.Subscribe(t.Context(), share))(t)
	must.Succeed(t, offline.Disconnect(&paho.Disconnect{}))
	must.Eventually(t, "the end of the consumer", func() bool { return r.consumers() == 0 })
	r.setLimit(quota.MaxBytes, limit)
	jobs := r.fill(r.mqttPublisher("jobs", 1, 600), bodySize)

	done := make(chan bool, jobs)
	worker := r.mqttWorker("second", func() { done <- true })
	must.Get(worker.Publish(t.Context(), &paho.Publish{Topic: "status/second", QoS: 1, Retain: true, Payload: []byte("online")}))(t)
	must.Get(worker.Subscribe(t.Context(), share))(t)
	for range jobs {
		must.Receive(t, done)
	}
}

// The results go to a backlog that keeps the vhost full, while a flood waits for the same queue.
func TestSecondConnectionPublishesToALongQueue(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, r rig) {
		for _, p := range protocols {
			if p.name == "Kafka" { // its producers never use the reserve
				continue
			}
			r.run(t, p.name, func(r rig) {
				const jobs, jobSize = 100, 50_000 // the results exceed the reserve
				r.declare("jobs", nil)
				r.declare("results", p.args)
				must.Succeed(r.t, r.amqpPublisher("results")(make([]byte, limit)))
				submit := r.amqpPublisher("jobs")
				for range jobs {
					must.Succeed(r.t, submit(make([]byte, jobSize)))
				}
				r.setLimit(quota.MaxBytes, limit)
				before := r.usage().Stored
				f := startFlood(r.amqpPublisher("results"), jobSize)
				r.awaitBlocked(1)
				_, ch := r.dial("")
				result, done := p.connect(r, "results"), make(chan error, jobs)
				r.amqpWorker(ch, func(job []byte) error {
					err := result(job[:jobSize/2])
					done <- err
					return err
				})
				for range jobs {
					must.Succeed(r.t, must.Receive(r.t, done))
				}
				if stored := r.usage().Stored; stored > before+quota.Reserve(limit) {
					r.t.Errorf("the vhost has grown from %d to %d bytes, with %d messages of the flood", before, stored, f.confirms.Load())
				}
			})
		}
	})
}

func TestNewConnectionsDoNotAddToABacklog(t *testing.T) {
	const publishers = 20
	r := start(t, 1)
	r.declare("jobs", nil)
	r.declare("status", nil)
	r.setLimit(quota.MaxBytes, limit)
	jobs := r.fill(r.amqpPublisher("jobs"), 10*bodySize)
	for i := range publishers {
		_, ch := r.dial("")
		must.Succeed(t, ch.Publish("", "jobs", false, false, amqp.Publishing{Body: make([]byte, bodySize*(1+i))}))
	}
	r.awaitBlocked(publishers)
	must.Succeed(t, r.amqpPublisher("status")([]byte("online")))
	if got := r.length("jobs"); got != jobs {
		t.Errorf("the queue has grown from %d to %d messages", jobs, got)
	}
	r.setLimit(quota.MaxBytes, -1)
	must.Eventually(t, "the waiting messages", func() bool { return r.length("jobs") == jobs+publishers })
}
