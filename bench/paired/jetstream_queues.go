//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

// workQueue is the name of a JetStream stream, of its subject and of its durable consumer.
type workQueue string

// natsAPITimeout is short, because JetStream does not answer a request during an election.
const natsAPITimeout = 3 * time.Second

// connectNATS does not reconnect, because the client would move to another node.
func (b *broker) connectNATS(node int, options ...jetstream.JetStreamOpt) (jetstream.JetStream, error) {
	conn, err := nats.Connect("nats://"+b.nodeAddress(node, natsPort), nats.NoReconnect(), nats.Timeout(patience))
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn, options...)
	if err != nil {
		conn.Close()
	}
	return js, err
}

// prepareWorkQueues returns the current leader of each queue. The turns of a load share their
// queues, because the elections for new ones take longer than a turn.
func (b *broker) prepareWorkQueues(ctx context.Context, count, prefetch int) (leaders []int, err error) {
	if b.workQueues == nil {
		for range count {
			b.workQueues = append(b.workQueues, workQueue(rand.Text()[:10]))
		}
		err := b.forEachWorkQueue(ctx, func(ctx context.Context, js jetstream.JetStream, i int) error {
			return b.workQueues[i].create(ctx, js, prefetch)
		})
		if err != nil {
			return nil, err
		}
	}
	leaders = make([]int, count)
	err = b.forEachWorkQueue(ctx, func(ctx context.Context, js jetstream.JetStream, i int) (err error) {
		leaders[i], err = b.workQueues[i].alignLeaders(ctx, js)
		return err
	})
	return leaders, err
}

func (b *broker) deleteWorkQueues(ctx context.Context) error {
	if b.workQueues == nil {
		return nil
	}
	err := b.forEachWorkQueue(ctx, func(ctx context.Context, js jetstream.JetStream, i int) error {
		return b.workQueues[i].delete(ctx, js)
	})
	b.workQueues = nil
	return err
}

// forEachWorkQueue retries f for each index until it succeeds. A few calls run at once, so that
// elections overlap without making requests time out.
func (b *broker) forEachWorkQueue(ctx context.Context, f func(context.Context, jetstream.JetStream, int) error) error {
	const concurrency = 10
	js, err := b.connectNATS(0)
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var tasks errgroup.Group
	tasks.SetLimit(concurrency)
	for i := range b.workQueues {
		tasks.Go(func() error {
			return b.await(ctx, func() error {
				ctx, cancel := context.WithTimeout(ctx, natsAPITimeout)
				defer cancel()
				return f(ctx, js, i)
			})
		})
	}
	return tasks.Wait()
}

func (q workQueue) create(ctx context.Context, js jetstream.JetStream, prefetch int) error {
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: string(q), Retention: jetstream.WorkQueuePolicy, Storage: jetstream.FileStorage, Replicas: clusterSize,
	})
	if err != nil {
		return fmt.Errorf("create a stream: %w", err)
	}
	_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: string(q), AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: prefetch, AckWait: patience,
	})
	if err != nil {
		return fmt.Errorf("create a consumer: %w", err)
	}
	return nil
}

// alignLeaders returns the node that leads both the stream and the consumer. JetStream elects them
// separately, so without a move most deliveries would cross to another node.
func (q workQueue) alignLeaders(ctx context.Context, js jetstream.JetStream) (node int, err error) {
	stream, err := js.Stream(ctx, string(q))
	if err != nil {
		return 0, fmt.Errorf("find a stream: %w", err)
	}
	consumer, err := stream.Consumer(ctx, string(q))
	if err != nil {
		return 0, fmt.Errorf("find a consumer: %w", err)
	}
	leader := natsLeader(stream.CachedInfo().Cluster)
	if _, err := fmt.Sscanf(leader, natsNameFormat, &node); err != nil {
		return 0, fmt.Errorf("find the leader of a stream: %w", err)
	}
	if natsLeader(consumer.CachedInfo().Cluster) == leader {
		return node, nil
	}
	return node, q.moveConsumer(ctx, js.Conn(), leader)
}

// moveConsumer returns when the server has announced that it leads the consumer.
func (q workQueue) moveConsumer(ctx context.Context, conn *nats.Conn, server string) error {
	elections, err := conn.SubscribeSync(fmt.Sprintf("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED.%s.%s", q, q))
	if err != nil {
		return err
	}
	defer elections.Unsubscribe()
	request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, server)
	response, err := conn.RequestWithContext(ctx, fmt.Sprintf("$JS.API.CONSUMER.LEADER.STEPDOWN.%s.%s", q, q), request)
	if err != nil {
		return fmt.Errorf("move a consumer: %w", err)
	}
	var result struct{ Success bool }
	if json.Unmarshal(response.Data, &result) != nil || !result.Success {
		return fmt.Errorf("move a consumer: %s", response.Data)
	}
	election, err := elections.NextMsgWithContext(ctx)
	if err != nil {
		return fmt.Errorf("move a consumer: %w", err)
	}
	var elected struct{ Leader string }
	if json.Unmarshal(election.Data, &elected) != nil || elected.Leader != server {
		return fmt.Errorf("move a consumer to %s: %s", server, election.Data)
	}
	return nil
}

func natsLeader(info *jetstream.ClusterInfo) string {
	if info == nil {
		return ""
	}
	return info.Leader
}

func (q workQueue) delete(ctx context.Context, js jetstream.JetStream) error {
	err := js.DeleteStream(ctx, string(q))
	if errors.Is(err, jetstream.ErrStreamNotFound) { // an earlier attempt has timed out
		return nil
	}
	return err
}
