package ui

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// runOnSample runs a script against the broker of a small shop, whose clients keep publishing and
// consuming over AMQP and Kafka.
func runOnSample(t *testing.T, script string, env ...string) {
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	broker := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Listeners: []string{"kafka"}})
	broker.API.Call(t, "PUT", "/api/cluster-name", map[string]string{"name": "shop"})

	conn := must.Get(amqp.Dial(broker.AMQPURL))(t)
	defer conn.Close()
	k := must.Get(kgo.NewClient(
		kgo.SeedBrokers(broker.Addr("kafka")), kgo.DefaultProduceTopic("page-views"),
		kgo.ConsumerGroup("analytics"), kgo.ConsumeTopics("page-views"), kgo.AutoCommitInterval(time.Second),
		kgo.MetadataMinAge(100*time.Millisecond),
	))(t)
	defer k.Close()

	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	must.Get(kadm.NewClient(k).CreateTopic(ctx, 3, 1, map[string]*string{"retention.ms": new("604800000")}, "page-views"))(t)
	ch := declareShop(t, conn)
	for _, name := range []string{"orders", "invoices", "notifications.email"} {
		worker := must.Get(conn.Channel())(t)
		must.Succeed(t, worker.Qos(20, 0, false))
		deliveries := must.Get(worker.ConsumeWithContext(ctx, name, name+"-worker", false, false, false, false, nil))(t)
		clients.Go(func() { work(deliveries, name == "invoices") })
	}
	clients.Go(func() {
		for ctx.Err() == nil {
			k.PollFetches(ctx)
		}
	})
	clients.Go(func() {
		if err := publishOrders(ctx, ch, k); ctx.Err() == nil {
			t.Errorf("publish the sample: %v", err)
		}
	})

	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", script)
	cmd.Env = append(append(os.Environ(), env...), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}

func declareShop(t *testing.T, conn *amqp.Connection) *amqp.Channel {
	ch := must.Get(conn.Channel())(t)
	must.Succeed(t, ch.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
	must.Get(ch.QueueDeclare("invoices.dead", true, false, false, false, nil))(t)
	for name, args := range map[string]amqp.Table{
		"orders":              {"x-queue-type": "quorum"},
		"invoices":            {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "invoices.dead"},
		"notifications.email": {"x-message-ttl": 3_600_000, "x-max-length": 100_000},
	} {
		must.Get(ch.QueueDeclare(name, true, false, false, false, args))(t)
		must.Succeed(t, ch.QueueBind(name, "order.*", "shop", false, nil))
	}
	return ch
}

// work ignores errors, which only follow the end of the sample.
func work(deliveries <-chan amqp.Delivery, rejectsSome bool) {
	for d := range deliveries {
		if rejectsSome && d.DeliveryTag%40 == 1 {
			d.Reject(false)
		} else {
			d.Ack(false)
		}
	}
}

// publishOrders varies its rate, so that the charts have a shape. It returns only with an error.
func publishOrders(ctx context.Context, ch *amqp.Channel, k *kgo.Client) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	id := 10_000
	for tick := 0; ctx.Err() == nil; tick++ {
		for range []int{6, 8, 11, 9, 7, 10, 13}[tick/70%7] {
			id++
			customer := fmt.Sprintf("customer-%d", id*7%97)
			err := ch.PublishWithContext(ctx, "shop", "order.created", false, false, amqp.Publishing{
				DeliveryMode: amqp.Persistent, ContentType: "application/json",
				Body: fmt.Appendf(nil, `{"order":%d,"customer":%q,"total":%d.90}`, id, customer, id*13%200),
			})
			if err != nil {
				return err
			}
			view := fmt.Appendf(nil, `{"path":"/products/%d","referrer":"search"}`, id*31%500)
			k.Produce(ctx, &kgo.Record{Key: []byte(customer), Value: view}, nil)
		}
		<-ticker.C
	}
	return ctx.Err()
}
