package linkdef

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/firemq/firemq/internal/jsonobject"
)

// AllUpstreams is the implicit upstream set that has every upstream of a vhost.
const AllUpstreams = "all"

// None is the value of an Options duration that is not set.
const None = -1

// Upstream is a validated federation upstream.
type Upstream struct {
	URIs []*URI
	Options
	Ignored []string // "key (reason)" for each key without effect
}

// Options are the settings of an upstream that an upstream set can override.
type Options struct {
	Flow
	TrustUserID bool

	// For federated queues.
	Queue       string // "": the federated queue's name
	ConsumerTag string // "": derived from the upstream's name

	// For federated exchanges.
	Exchange            string // "": the federated exchange's name
	MaxHops             int64
	Expires, MessageTTL int64 // of the link's queue on the upstream, in ms, or None
	QueueType           string
	CleanupMode         string // default or never
	ChannelMode         string // multiple or single
}

var defaultOptions = Options{
	Flow: defaultFlow, MaxHops: 1, Expires: None, MessageTTL: None,
	QueueType: "classic", CleanupMode: "default", ChannelMode: "multiple",
}

// ParseUpstream validates the JSON value of an upstream. A URI without a vhost means the upstream's
// own vhost.
func ParseUpstream(value []byte, vhost string) (*Upstream, error) {
	f, err := decodeFields(value)
	if err != nil {
		return nil, err
	}
	u := &Upstream{
		URIs:    f.uris("uri", func(text string) (*URI, error) { return parseURI(text, vhost, amqp091Parameters) }),
		Options: f.options(defaultOptions),
	}
	if f.text("ha-policy", "") != "" {
		f.ignored = append(f.ignored, "ha-policy (RabbitMQ 4 has no mirrored queues; set queue-type to quorum)")
	}
	u.Ignored = f.ignored
	err = f.finish()
	if err != nil {
		return nil, err
	}
	return u, nil
}

func (f *fields) options(base Options) Options {
	o := Options{
		Flow:        f.flow("prefetch-count", base.Flow),
		TrustUserID: f.flag("trust-user-id", base.TrustUserID),
		Queue:       f.text("queue", base.Queue),
		ConsumerTag: f.text("consumer-tag", base.ConsumerTag),
		Exchange:    f.text("exchange", base.Exchange),
		MaxHops:     f.number("max-hops", base.MaxHops, math.MaxInt16),
		Expires:     f.number("expires", base.Expires, math.MaxInt64),
		MessageTTL:  f.number("message-ttl", base.MessageTTL, math.MaxInt64),
		QueueType:   f.choice("queue-type", base.QueueType, "classic", "quorum"),
		CleanupMode: f.choice("resource-cleanup-mode", base.CleanupMode, "default", "never"),
		ChannelMode: f.choice("channel-use-mode", base.ChannelMode, "multiple", "single"),
	}
	f.flag("bind-nowait", true)                           // a link always pipelines its bindings
	o.ReconnectDelay = max(o.ReconnectDelay, time.Second) // and it never gives up
	if o.Expires == 0 {                                   // some clients send 0 for a value that is not set
		o.Expires = None
	}
	return o
}

// Member is one element of an upstream set.
type Member struct {
	Upstream  string
	overrides map[string]any
}

// Apply returns the options of the member's upstream with the member's overrides.
func (m Member) Apply(base Options) Options {
	return (&fields{rest: maps.Clone(m.overrides)}).options(base)
}

// ParseUpstreamSet validates the JSON value of an upstream set. Its upstreams need not exist yet.
func ParseUpstreamSet(value []byte) ([]Member, error) {
	var list []map[string]any
	if jsonobject.Decode(value, &list) != nil || list == nil {
		return nil, errors.New(`the definition must be a JSON array such as [{"upstream": "NAME"}]`)
	}
	members := make([]Member, len(list))
	for i, element := range list {
		f := &fields{rest: element}
		members[i] = Member{Upstream: f.text("upstream", ""), overrides: maps.Clone(element)}
		if members[i].Upstream == "" {
			f.fail("upstream must name an upstream")
		}
		f.options(defaultOptions)
		err := f.finish()
		if err != nil {
			return nil, fmt.Errorf("element %d: %w", i+1, err)
		}
	}
	return members, nil
}
