package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/monotonic"
)

const (
	// A consumer that keeps up still lags by the messages in flight. Growing lag is therefore
	// reported only from minStreamLag messages, and only if it exceeds 1/lagShare of the messages
	// published in the window, which is 10 seconds' worth.
	minStreamLag = 100
	lagShare     = 6
)

// streamTime reports a stream whose newest message is dated in the future.
func (d *doctor) streamTime(stream *broker.Queue, found reporter) {
	if last := stream.Stream().FutureTime(); last != 0 {
		found("stream-time-in-future", "The stream's newest message is dated in the future.",
			fmt.Sprintf("It was stored at %s. The clock was ahead then, or is behind now.", time.UnixMilli(last).UTC().Format(time.RFC3339)),
			"Check the system clock. If it is correct, publish a message to the stream, so that max-age and starts by time work again.")
	}
}

// streamLimits reports a limit that does not have the effect that its author expects.
func (d *doctor) streamLimits(stream *broker.Queue, v *broker.QueueView, found reporter) {
	settings := stream.Stream().Settings()
	if settings.ExemptFromOperator() {
		found("stream-limit-exempt", "The operator policy does not limit the size of this stream.",
			fmt.Sprintf("The stream is compacted, so it is exempt from max-length-bytes of the operator policy '%s'.", settings.Operator.Name),
			"Exclude the stream from the policy and monitor its size. If it may lose its oldest keys, set its cleanup policy to compact,delete.", policiesPage)
	}
	if capped := settings.Capped(); len(capped) > 0 && v.VHost == d.KafkaVHost && d.ServesKafka {
		found("kafka-retention-capped", "A policy removes records that the topic's settings would keep.",
			fmt.Sprintf("The %s has a lower limit than %s", namePolicies(&v.Governing), listNames(capped)),
			"Raise that limit. Unless it is an operator policy's, you can instead set the topic's value again with a Kafka client.", policiesPage)
	}
}

func namePolicies(g *broker.Governing) string {
	var names []string
	if g.User != nil {
		names = append(names, "policy '"+g.User.Name+"'")
	}
	if g.Operator != nil {
		names = append(names, "operator policy '"+g.Operator.Name+"'")
	}
	return strings.Join(names, " or the ")
}

// reportCompaction reports a stream whose last compaction failed or left out a segment.
func reportCompaction(c *broker.CompactionStats, found reporter) {
	if c != nil && c.Problem != nil {
		found("stream-compaction-failing", "The stream cannot be compacted completely, and may keep growing.",
			fmt.Sprintf("The last pass reported: %v.", c.Problem),
			"Check the disk and its free space. If a segment is damaged, restore it from a backup or delete the records up to its end.")
	}
}

// streamConsumers reports the consumers of a stream that have stopped or are falling behind. A
// consumer that replays old messages and gains on the publishers is healthy.
func (d *doctor) streamConsumers(stream *broker.Queue, found reporter) {
	list := stream.StreamProgress()
	slices.SortStableFunc(list, func(a, b broker.StreamProgress) int {
		return cmp.Or(cmp.Compare(b.Lag, a.Lag), strings.Compare(a.Name, b.Name))
	})
	for _, p := range list {
		trend, behind := d.Sampler.LagTrend(&p, monotonic.MillisAt(d.now))
		if !behind {
			continue
		}
		who := "Another user's consumer"
		if d.sees(p.User) {
			who = fmt.Sprintf("Consumer '%s', user %s, on connection %s,", p.Name, p.User, connectionName(p.Connection))
		}
		cause := fmt.Sprintf("%s is at offset %d and lags by %s.", who, p.Position, count(int(p.Lag), "message", "messages"))
		switch {
		case trend.Stalled && trend.Idle >= d.patience && d.awaitsBucket && !p.NoCredit && p.Position < stream.Stream().OffloadedEnd():
			found("stream-consumer-stalled",
				fmt.Sprintf("A stream consumer has not advanced for %s.", lasted(trend.Idle)), cause+" Its next message is only in the bucket.",
				`Run "%s". If the bucket works, check whether the client is hung.`, bucketStatus)
		case trend.Stalled && trend.Idle >= d.patience:
			reason := " It has reached its prefetch limit, has granted no credit, or is not reading its socket."
			if p.NoCredit {
				reason = " It has no credit left."
			}
			found("stream-consumer-stalled",
				fmt.Sprintf("A stream consumer has not advanced for %s.", lasted(trend.Idle)), cause+reason,
				"Check whether the client is hung. It must acknowledge messages or grant credit to receive more.")
		case trend.Window >= d.patience/2 && trend.Grown > 0 && p.Lag >= minStreamLag && int64(p.Lag)*lagShare > trend.Published &&
			trend.Grown < trend.Published:
			found("stream-consumer-lagging", "A stream consumer is slower than the stream's publishers.",
				fmt.Sprintf("%s Its lag grew by %d in %s.", cause, trend.Grown, lasted(trend.Window)),
				"Speed up the consumer, raise its prefetch or credit, or partition the stream. Retention also deletes unread messages.")
		}
	}
}

// connectionName adds the name that the client gave itself, if any.
func connectionName(c *broker.ConnInfo) string {
	own, _ := c.Properties.Get("connection_name")
	if own.Str == "" {
		return c.Name
	}
	return c.Name + " ('" + own.Str + "')"
}
