package findings

import (
	"fmt"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/quota"
)

// reportQueueFaults reports messages that a queue cannot read or forward, or has lost.
func reportQueueFaults(f broker.Faults, v *broker.QueueView, found reporter) {
	if f.ReadError != nil {
		found("message-unreadable", "The queue cannot read its next message from disk. Deliveries are paused.",
			fmt.Sprintf("Reading the message with sequence number %d failed: %v. The message stays queued and the read is retried.", f.ReadSeq, f.ReadError),
			`Check the disk, file permissions and the open-file limit. To discard the message, use "%s".`,
			deleteMessage.with(f.ReadSeq).in(v.VHost, v.Name))
	}
	if f.Corrupt > 0 && v.Stream != nil {
		found("messages-corrupt", "The stream lost messages to disk corruption.",
			fmt.Sprintf("Consumers skipped a corrupt chunk %s since the broker started. The log names the files.", count(f.Corrupt, "time", "times")),
			"Check the disk. Stop the broker and run \"%s\" to verify the remaining data.", runDoctor)
	} else if f.Corrupt > 0 {
		found("messages-corrupt", "The queue lost messages to disk corruption.",
			fmt.Sprintf("%s failed the checksum since the broker started. The log lists the sequence numbers.", count(f.Corrupt, "message", "messages")),
			"Check the disk. Stop the broker and run \"%s\" to verify the remaining data.", runDoctor)
	}
	const dropsShownFor = 24 * time.Hour
	if age := time.Since(time.UnixMilli(f.DroppedAt)); f.Dropped > 0 && age < dropsShownFor {
		found("delivery-limit-drops", "The queue dropped messages that exceeded its delivery limit.",
			fmt.Sprintf("It has dropped %s since the broker started, the last one %s ago, because no dead-letter queue received them.",
				count(f.Dropped, "message", "messages"), lasted(max(age, 0))),
			"Set a dead-letter exchange with a bound queue to keep such messages. Check why consumers requeue them or disconnect, or raise delivery-limit.", policiesPage)
	}
	if f.DeadLetterError != nil {
		summary := "The queue cannot forward its dead letters."
		action := "Bind a queue to the dead-letter exchange, or consume from the full target queue."
		var fixes []any
		if f.DeadLetterError == broker.ErrNoSpace {
			action = addSpace
			fixes = []any{showUsage}
		} else if limit, limited := f.DeadLetterError.(*quota.GrowthError); limited {
			action = adviseOnGrowth(limit)
			fixes = []any{usageOf(v.VHost)}
		} else if _, oversized := f.DeadLetterError.(broker.OversizedError); oversized {
			// Other queues may share the dead-letter queue.
			fixes = []any{replayFrom.with(v.Name).in(v.VHost).needs("DEAD_LETTER_QUEUE"), policiesPage}
			action = "Set a dead-letter exchange with a bound queue, which then receives them. " +
				`Raise the client's size limit, and run "%s".` +
				" Until then, a TTL or a length limit can drop them, unless the broker has --oversized-messages keep."
			summary = "The queue keeps messages that may be too large for its consumers."
		}
		found("dead-letters-retained", summary,
			fmt.Sprintf("It retains %s for a retry. The last attempt failed: %v.", count(v.DeadLetters, "message", "messages"), f.DeadLetterError),
			action, fixes...)
	}
}

// adviseOnGrowth has a placeholder for the command that shows the vhost's usage.
func adviseOnGrowth(cause *quota.GrowthError) string {
	const action = `Consume or remove messages, or raise the limit. "%s" lists the largest queues.`
	if cause.Copies > 1 && cause.Loop != "" {
		return "First break the loop, for example with a retry queue for each consumer's queue that returns messages only to that queue. " + action
	}
	return action
}
