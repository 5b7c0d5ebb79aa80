package mqttstomp

import (
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestEarlyDeliveryOnAHungDiskAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	disk := brokertest.NewDisk(t, 400)
	b := fireMQIn(t, filepath.Join(disk.Dir, "data"), "--deliver-early")
	checkEarlyDelivery(t, b, b, disk)
}

// The leader's own fsync is no majority. The consumers are on a follower whose disk hangs.
func TestEarlyDeliveryWithoutAMajorityAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	// The leader must keep its role while the disks hang.
	c := brokertest.NewCluster(t, brokertest.Options{Listeners: listeners, Flags: []string{"--deliver-early", "--cluster-election-timeout=10s"}})
	disks := map[*brokertest.Broker]*brokertest.Disk{}
	for _, node := range c {
		disks[node] = brokertest.NewDisk(t, 400)
		node.Options.Data = filepath.Join(disks[node].Dir, "data")
	}
	c.Start(t)
	followers := c.Followers(t)
	checkEarlyDelivery(t, targetOf(c.Leader(t)), targetOf(followers[0]), disks[followers[0]], disks[followers[1]])
}

// checkEarlyDelivery has a consumer of each protocol receive a message that cannot commit.
func checkEarlyDelivery(t *testing.T, leader, b *target, disks ...*brokertest.Disk) {
	ch := leader.channel(t)
	must.Succeed(t, ch.Confirm(false))
	for queue, queueType := range map[string]string{
		"amqp": "quorum", "amqp10": "classic", "fmq1": "quorum", "stomp": "classic", "get": "quorum", "waits": "classic",
	} {
		must.Get(ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": queueType}))(t)
		must.Succeed(t, ch.QueueBind(queue, "m", "amq.topic", false, nil))
	}
	leader.api(t, "PUT", "/api/policies/%2F/waits", `{"pattern":"^waits$","apply-to":"queues","definition":{"deliver-early":false}}`)

	consuming, getting := b.channel(t), b.channel(t)
	deliveries := must.Get(consuming.Consume("amqp", "", false, false, false, false, nil))(t)
	waiting := must.Get(consuming.Consume("waits", "", false, false, false, false, nil))(t)
	receiver := b.receiver10(t, "/queues/amqp10")
	native := must.Get(b.native(t).Subscribe(t.Context(), "fmq1", fire.SubscribeOptions{}))(t)
	session := b.session(t, "").call("SUBSCRIBE|id:s|ack:client-individual|destination:/amq/queue/stomp", "")
	device := b.device(t, "device", persistent).subscribe("m", 1)

	var resumes []func()
	for _, disk := range disks {
		resumes = append(resumes, disk.Hang(t))
	}
	confirm := must.Get(ch.PublishWithDeferredConfirm("amq.topic", "m", false, false, amqp.Publishing{DeliveryMode: 2, Body: []byte("body")}))(t)

	d := must.Receive(t, deliveries)
	equal(t, string(d.Body), "body")
	must.Succeed(t, d.Ack(false))
	equal(t, string(must.Get(receiver.Receive(t.Context(), nil))(t).GetData()), "body")
	equal(t, string(must.Get(native.Next(t.Context()))(t).Body), "body")
	session.expect("body")
	device.expect("m=body q1").ack()
	got, _, err := getting.Get("get", false)
	must.Succeed(t, err)
	equal(t, string(got.Body), "body")
	select {
	case <-confirm.Done():
		t.Fatal("the confirm precedes the fsync")
	case <-waiting:
		t.Fatal("a queue delivers early although its policy forbids it")
	default:
	}

	for _, resume := range resumes {
		resume()
	}
	equal(t, must.Get(confirm.WaitContext(t.Context()))(t), true)
	equal(t, string(must.Receive(t, waiting).Body), "body")
}
