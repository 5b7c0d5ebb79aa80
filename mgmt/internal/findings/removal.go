package findings

import (
	"encoding/json"
	"regexp"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/api"
)

// This file decides whether a finding may advise removing messages. It offers a command only for the
// largest object, and only if that command alone frees enough. A smaller object is not the cause, so
// its space would soon be full again.

// The keys of a stream's policy.
const (
	sizeKey      = "max-length-bytes"
	retentionKey = "retention-ms"
	segmentKey   = "stream-max-segment-size-bytes"
)

// shortage is a lack of disk space, or of room below a limit on bytes.
type shortage struct {
	vhost   string
	objects []*usage.Object // that use the space, the largest first
	missing int64           // bytes
	onDisk  bool
	slack   int64 // see journalSlack
}

// freedBy returns the least that purging the objects frees, or emptying them if they are streams.
func (s shortage) freedBy(objects ...*usage.Object) int64 {
	var streams, queues int64
	for _, o := range objects {
		n := o.Stored.Total()
		if s.onDisk {
			n = o.Freeable
		}
		if o.Kind == usage.Stream {
			streams += n
		} else {
			queues += max(n-o.Stored[usage.Unacked]-o.Stored[usage.Protocol], 0)
		}
	}
	return streams + max(queues-s.slack, 0)
}

// drains says how the bytes of each state become free without a removal.
var drains = [usage.States]string{
	usage.Ready:       "Start or add consumers.",
	usage.Unacked:     "Make the consumers acknowledge their messages and set a prefetch count.",
	usage.Delayed:     "Delayed messages stay until they are due and consumed.",
	usage.DeadLetters: "Make the dead-letter queue accept the retained dead letters.",
	usage.Held:        "Delayed messages stay until they are due and consumed.",
	usage.InStream:    "Consuming a stream frees no space.",
	usage.Protocol:    "Check for unused MQTT sessions, retained messages and Kafka groups, and for large deduplication windows.",
}

func (d *doctor) adviseOn(s shortage, fix *advice) {
	if len(s.objects) == 0 {
		return
	}
	var all usage.Size
	for _, o := range s.objects {
		all.Add(&o.Size)
	}
	state := mainState(all.Stored)
	fix.say(drains[state])
	var causes []*usage.Object
	for _, o := range s.objects {
		if mainState(o.Stored) == state {
			causes = append(causes, o)
		}
	}
	switch {
	case causes == nil || state == usage.Protocol:
	case state == usage.Unacked:
		fix.say(`Find the consumers with "%s".`, listUnacked.in(s.vhost, causes[0].Name))
	case s.freedBy(causes[0]) >= s.missing:
		d.adviseRemoval(s, causes[0], fix)
	case s.freedBy(causes...) < s.missing && s.onDisk && causes[0].Shared:
		fix.say("A message that is in several queues stays on disk until it has left all of them.")
	case s.freedBy(causes...) < s.missing:
		fix.say("Removing these messages may not free enough.")
	case state == usage.InStream:
		fix.say(`No single stream is large enough. List them with "%s", and shorten the retention of several. Only retention-ms also removes a stream's newest segment.`, usageOf(s.vhost))
	default:
		fix.say(`No single object is large enough, so several must shrink. List them with "%s".`, usageOf(s.vhost))
	}
}

// adviseRemoval bypasses the trash for the disk, where removed messages would keep their space.
func (d *doctor) adviseRemoval(s shortage, o *usage.Object, fix *advice) {
	purge := purgeQueue
	var query, warning string
	if s.onDisk {
		purge = purge.add("--permanent")
		query = "?permanent=true"
		warning = " This cannot be undone."
	}
	q, exists := d.Broker.Queue(s.vhost, o.Name)
	switch {
	case o.Kind == usage.Exchange:
		fix.say("If the messages of %s are not needed, purge them with the request DELETE %s."+warning,
			objectName(o), api.Path("exchanges", s.vhost, o.Name, "contents")+query)
	case !exists:
	case q.IsStream():
		adviseRetention(q, o, s.missing, fix)
	case q.View().Exclusive:
		fix.say("The %s is exclusive, so only its own connection can consume from it.", objectName(o))
	default:
		fix.say(`If the messages of %s are not needed, run "%s".`+warning, objectName(o), purge.in(s.vhost, o.Name))
	}
}

const checkRetention = "Check the retention of %s, whose own settings can take precedence over a policy. " +
	"Only retention-ms, or a topic's retention.ms, also removes the newest segment."

// adviseRetention previews each policy, because a stream's own settings can take precedence.
func adviseRetention(q *broker.Queue, o *usage.Object, missing int64, fix *advice) {
	settings := q.Stream().Settings()
	switch {
	case settings.Compacts && !settings.Deletes:
		fix.say("The %s is compacted, so retention does not apply. Publish tombstones for keys that are not needed.", objectName(o))
		return
	case o.Offloaded > 0: // retention would begin with the segments in the bucket
		fix.say("Lower the local retention of %s, so that more of it moves to the bucket.", objectName(o))
		return
	}
	// A stream exceeds its size limit by up to a segment, and older segments can be larger.
	local := o.Stored.Total()
	segment := max(settings.Limits()[segmentKey].Value, local/int64(max(q.Counts().Stream.Segments, 1)))
	if keep := (local - missing - segment) >> 10 << 10; keep > 0 {
		if set, lost := previewPolicy(q, "limit-"+o.Name, sizeKey, keep); lost > 0 {
			fix.say(`If the oldest messages of %s are not needed, run "%s". This cannot be undone.`, objectName(o), set)
		} else {
			fix.say(checkRetention, objectName(o))
		}
		return
	}
	name := "empty-" + o.Name
	for _, age := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		if set, lost := previewPolicy(q, name, retentionKey, age.Milliseconds()); lost > 0 && lost >= o.Messages {
			fix.say(`Retention by size may not free enough. If no message of %s is needed, run "%s". This cannot be undone. `+
				`The policy also removes new messages, so run "%s" as soon as the space is free.`,
				objectName(o), set, deletePolicy.in(q.VHost(), name))
			return
		}
	}
	fix.say(checkRetention, objectName(o))
}

// previewPolicy returns a command that sets one key for a stream alone, and the number of messages that
// it would remove. Only one policy applies, so the new one repeats the keys of the current one.
func previewPolicy(q *broker.Queue, name, key string, value int64) (set command, lost int64) {
	settings := q.Stream().Settings()
	var definition table.Table
	var priority int64
	if current := settings.User; current != nil {
		if current.RabbitMQSemantics() { // a copy would activate the keys that it ignores
			return set, 0
		}
		definition = current.Definition.Clone()
		priority = current.Priority + 1
	}
	definition.Set(key, table.IntValue(value))
	text, err := json.Marshal(definition.Map())
	if err != nil {
		return set, 0
	}
	pattern := "^" + regexp.QuoteMeta(q.Name()) + "$"
	p, err := policy.New(name, table.StringValue(pattern), table.TableValue(definition), table.IntValue(priority), table.StringValue("streams"), false)
	if err != nil {
		return set, 0
	}
	_, n := q.Stream().Preview(p, settings.Operator)
	return setStreamPolicy.with(priority).in(q.VHost(), name, pattern, string(text)), int64(n)
}
