//go:build linux

package qualify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The cluster offloads the streams that the ledger checks. Its disks are too large to outgrow in a cycle,
// so a standalone broker with a small disk has a further stream, the history.
const (
	smallDiskMiB    = 160
	historyBytes    = 128 << 10 // of a message
	historyMessages = smallDiskMiB << 20 * 3 / 2 / historyBytes
	historyURL      = "s3://" + buckettest.Bucket + "/history"
)

// Each of these coincides with a fault of the cluster. The small broker also shares the faults of the
// bucket, and the loss of all disks.
var historyFaults = []fault{
	{name: "kill", inject: kill},
	{name: "terminate", inject: terminate},
	{name: "power loss", inject: losePower},
	{name: "hung disk and power loss", inject: hangDiskAndLosePower},
	{name: "full disk", inject: fillDisk},
	{name: "restart on a full disk", inject: restartOnFullDisk},
}

// history is a stream in which each body follows from its offset.
type history struct {
	w       *workload
	node    *node
	bucket  *buckettest.Server // its own, so that its requests cannot pass for the cluster's
	clients *clients

	confirmed atomic.Int64 // messages
	hurry     atomic.Bool  // the publisher no longer keeps its pace
}

func historyBody(offset int64) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%16d", offset), historyBytes/16)
}

// startOffloading follows the upgrade, because earlier releases refuse the policy.
func (w *workload) startOffloading() {
	c := w.c
	w.put(c.healthy(), "/api/policies/%2F/offload", arguments{
		"pattern": "^(events|orders-.)$", "apply-to": "queues", "definition": arguments{"local-retention-bytes": 1},
	})
	h := &history{w: w, node: c.small, clients: w.newClients()}
	w.history = h
	h.bucket = must.Get(buckettest.Listen(brokertest.RouterIP + ":0"))(c)
	c.Cleanup(h.bucket.Close)
	c.Cleanup(h.clients.cancel)
	h.node.Options.Env = append(bucketEnv(h.bucket, historyURL), "FIREMQ_DISK_FREE_LIMIT=10MB", "FIREMQ_BUCKET_CACHE=4MiB")
	h.node.start()
	h.node.call("PUT", "/api/queues/%2F/history", arguments{"durable": true, "arguments": arguments{
		"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 2 << 20, "x-local-retention-bytes": 1,
	}})
	h.clients.run("publisher history", []*node{h.node}, onChannel(h.publish))
	h.clients.run("samples of history", []*node{h.node}, h.sampler())
}

// publish continues at the end of the stream, where a crash may have left an unconfirmed message.
func (h *history) publish(ctx context.Context, ch *amqp.Channel) error {
	stream, err := ch.QueueDeclarePassive("history", true, false, false, false, nil)
	if err := errors.Join(err, ch.Confirm(false)); err != nil {
		return err
	}
	next := int64(stream.Messages)
	if confirmed := h.confirmed.Load(); next < confirmed {
		h.w.violate("loss: the history has %d of %d confirmed messages", next, confirmed)
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, 1))
	for range ticks(ctx) {
		for more := true; more; more = h.hurry.Load() {
			if err := ch.Publish("", "history", false, false, amqp.Publishing{Body: historyBody(next)}); err != nil {
				return err
			}
			if !(<-confirms).Ack {
				return errDisconnected
			}
			next++
			h.confirmed.Store(next)
		}
	}
	return nil
}

// sampler reads at ever new offsets, so that the faults meet cold reads.
func (h *history) sampler() client {
	const stride, length = 7919, 8
	var from int64
	return onChannel(func(ctx context.Context, ch *amqp.Channel) error {
		from = (from + stride) % (h.confirmed.Load() + 1)
		checkNext, err := h.subscribe(ch, from)
		remaining := length
		for range ticks(ctx) {
			if err != nil || remaining == 0 {
				break
			}
			err = checkNext()
			remaining--
		}
		return err
	})
}

func (h *history) subscribe(ch *amqp.Channel, offset int64) (checkNext func() error, _ error) {
	if err := ch.Qos(4, 0, false); err != nil {
		return nil, err
	}
	deliveries, err := ch.Consume("history", "", false, false, false, false, amqp.Table{"x-stream-offset": offset})
	return func() error {
		d, open := <-deliveries
		if !open {
			return errDisconnected
		}
		if got := d.Headers["x-stream-offset"]; got != offset || !bytes.Equal(d.Body, historyBody(offset)) {
			h.w.violate("loss: the history has %.16q at offset %v, instead of message %d", d.Body, got, offset)
		}
		offset++
		return d.Ack(false)
	}, err
}

// restore replaces the disk with the newest point. Its clients stop meanwhile, so offsets can repeat.
func (h *history) restore() {
	c, saved := h.w.c, h.confirmed.Load()
	h.node.call("POST", "/api/bucket/sync", nil)
	h.node.wipe()
	h.clients.stop(c)
	h.confirmed.Store(saved)
	h.node.onBucket("restore", historyURL, "--data", h.node.Options.Data, "--take-over", "--keep-offsets")
	h.node.start()
	h.clients.resume(c)
}

// audit reads the whole stream, and then removes it with its broker.
func (h *history) audit() {
	c := h.w.c
	h.hurry.Store(true)
	goal := max(historyMessages, h.confirmed.Load()+1)
	c.await("the history has outgrown its disk", func() error {
		if confirmed := h.confirmed.Load(); confirmed < goal {
			return fmt.Errorf("it has %d of %d messages", confirmed, goal)
		}
		return nil
	})
	h.clients.stop(c)
	ctx, cancel := context.WithTimeout(c.Context(), *patience)
	defer cancel()
	checkNext := must.Get(h.subscribe(must.Get(openChannel(ctx, h.node.url("amqp", "amqp")))(c), 0))(c)
	for range h.confirmed.Load() {
		must.Succeed(c, errors.Join(checkNext(), h.w.err()))
	}
	c.note("the history has %d MiB on a disk of %d MiB", h.confirmed.Load()*historyBytes>>20, smallDiskMiB)
	h.node.wipe()
	h.node.onBucket("bucket", "verify")
	c.discard(h.bucket)
}

// awaitOffloaded waits until the cluster has offloaded segments, or until it has none.
func (c *campaign) awaitOffloaded(some bool) {
	c.Helper()
	c.await("the offloaded segments match the streams", func() error {
		var status api.BucketStatus
		err := c.healthy().api().TryGet("/api/bucket", &status)
		if err == nil && (status.Offload == nil || (status.Offload.Segments > 0) != some) {
			return fmt.Errorf("the cluster reports %+v", status.Offload)
		}
		return err
	})
}
