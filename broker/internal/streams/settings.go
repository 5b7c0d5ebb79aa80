package streams

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/queuekey"
)

// Keys of arguments and policies. Here, as in the stream protocol, an argument lacks its prefix "x-".
const (
	maxAge       = "max-age"
	maxBytes     = "max-length-bytes"
	segmentBytes = "stream-max-segment-size-bytes"
	retention    = "retention-ms"
	segmentAge   = "segment-ms"
	maxBatch     = "kafka-max-message-bytes"
)

// ParseArgument converts an argument in the form of the stream protocol.
func ParseArgument(key, text string) table.Field {
	value := table.StringValue(text)
	n, err := strconv.ParseInt(text, 10, 64)
	if k := queuekey.Named(key); err == nil && k.Argument&queuekey.Stream != 0 && k.Value.Kind == queuekey.Integer {
		value = table.IntValue(n)
	}
	return table.Field{Name: "x-" + key[:min(len(key), message.MaxName-2)], Value: value}
}

// ParseArguments returns the arguments that declare a stream.
func ParseArguments(arguments map[string]string) (args table.Table) {
	for _, key := range slices.Sorted(maps.Keys(arguments)) {
		args = append(args, ParseArgument(key, arguments[key]))
	}
	args.Set("x-queue-type", table.StringValue("stream"))
	return args
}

// Declaration is everything from which a stream's settings follow.
type Declaration struct {
	Args           table.Table
	Own            *policy.Settings // the result of policy.Parse for Args
	User, Operator *policy.Policy   // may be nil
}

// Settings are a stream's parsed arguments and policies. They are immutable.
type Settings struct {
	Declaration
	Batch    policy.BatchRules
	Compacts bool
	Deletes  bool // the cleanup policy includes delete

	cleanup   policy.Cleanup
	inherited table.Table // the keys of both policies that apply
}

// Resolve parses the arguments and policies. Only Configure sets Compacts.
func (d Declaration) Resolve() *Settings {
	s := &Settings{Declaration: d, Batch: policy.BatchRulesOf(d.Args), inherited: d.inherit()}
	s.cleanup = policy.StreamCleanup(d.Args, s.inherited)
	s.Deletes = s.cleanup.Delete
	return s
}

// Settings returns the result of the last Configure.
func (s *Stream) Settings() *Settings { return s.settings.Load() }

// Configure applies new arguments or policies. Each new segment stores definition, from which
// recovery can declare the stream again. Calls must not overlap.
func (s *Stream) Configure(d Declaration, definition []byte) {
	if s.Removed() { // its log may be suspended, or belong to a restored stream
		return
	}
	n, c := s.resolve(d)
	c.Definition = definition
	s.settings.Store(n)
	s.Log.Configure(c)
}

// Suspend is MarkRemoved for a stream that keeps its log. It ends retention, compaction and offloading.
func (s *Stream) Suspend(definition []byte) {
	s.MarkRemoved()
	s.Log.Configure(stream.Config{Definition: definition, MaxBytes: -1, Suspended: true})
}

// Preview returns the settings under other policies, and how many messages retention would remove.
func (s *Stream) Preview(user, operator *policy.Policy) (_ *Settings, lost int) {
	old := s.Settings()
	return s.PreviewDeclaration(Declaration{Args: old.Args, Own: old.Own, User: user, Operator: operator})
}

// PreviewDeclaration is Preview for a change that can include the arguments.
func (s *Stream) PreviewDeclaration(d Declaration) (_ *Settings, lost int) {
	n, c := s.resolve(d)
	return n, int(s.Log.WouldExpire(c))
}

// WouldRemove reports whether the stream has retention or compaction under other policies.
func (s *Stream) WouldRemove(user, operator *policy.Policy) bool {
	old := s.Settings()
	_, c := s.resolve(Declaration{Args: old.Args, Own: old.Own, User: user, Operator: operator})
	return c.MaxBytes >= 0 || c.MaxAge > 0 || c.Retention > 0 || c.Compaction != nil
}

func (s *Stream) resolve(d Declaration) (*Settings, stream.Config) {
	n := d.Resolve()
	c := stream.Config{MaxBytes: n.maxBytes(), OnChange: s.o.OnChange}
	c.MaxAge, c.SegmentBytes = policy.StreamLimits(d.Args, n.inherited)
	if s.host.Format() >= dataformat.Cleanup {
		c.Retention, c.SegmentAge = n.exactRetention()
		c.RecordLead = s.timestampAfter(&n.Batch)
		n.Compacts = n.cleanup.Compact
	}
	if c.Retention > 0 || n.Compacts { // both act on closed segments
		c.SegmentAge = cmp.Or(c.SegmentAge, stream.DefaultSegmentAge)
	}
	if o := d.Offloading(nil); o.Enabled && !o.Suspended {
		c.Local = &stream.LocalRetention{Bytes: o.Bytes, Age: o.Age}
	}
	if n.Compacts {
		s.configureCompaction(&c, n.cleanup)
	}
	if s.host.NoExpiry {
		keepEverything(&c)
	}
	return n, c
}

// keepEverything lifts the limits of a log. A compacted one keeps that setting, which prevents offloading.
func keepEverything(c *stream.Config) {
	c.MaxBytes, c.MaxAge, c.Retention = -1, 0, 0
	if c.Compaction != nil {
		c.Compaction.MinLag = math.MaxInt64
	}
}

func (s *Stream) configureCompaction(c *stream.Config, cleanup policy.Cleanup) {
	if !cleanup.Delete {
		c.MaxBytes, c.MaxAge, c.Retention = -1, 0, 0
	}
	c.Compaction = &stream.Compaction{
		VHost: s.o.VHost, Name: s.o.Name, DeleteRetention: cleanup.DeleteRetention,
		MinLag: cleanup.MinLag, MaxLag: cleanup.MaxLag, MinDirtyRatio: cleanup.MinDirtyRatio,
	}
	if cleanup.MaxLag > 0 {
		c.SegmentAge = min(c.SegmentAge, cleanup.MaxLag)
	}
}

// SizeLimit returns the size in bytes beyond which retention removes segments, or -1.
func (s *Settings) SizeLimit() int64 {
	if s.Compacts && !s.Deletes {
		return -1
	}
	return s.maxBytes()
}

// maxBytes returns -1 for no limit.
func (s *Settings) maxBytes() int64 { return max(s.Own.With(s.inherited).Config.MaxBytes, -1) }

func text(t table.Table, key string) string {
	v, found := t.Get(key)
	if !found {
		return ""
	}
	return v.String()
}

// number returns -1 unless the table has an integer for the key.
func number(t table.Table, key string) int64 {
	v, _ := t.Get(key)
	if n, ok := v.AsInt(); ok {
		return n
	}
	return -1
}

// Argument reverses ParseArgument. It returns "" if the stream lacks the argument.
func (d *Declaration) Argument(key string) string { return text(d.Args, "x-"+key) }

// PolicyValue returns the value that the stream inherits from its policies for a key, or "".
func (s *Settings) PolicyValue(key string) string { return text(s.inherited, key) }

// Limit is one limit of a stream.
type Limit struct {
	Value    int64 // in effect, with policies; -1 for no limit
	Argument bool  // the stream has an argument for it
}

// Limits returns the limits by their keys. The age is in ms.
func (s *Settings) Limits() map[string]Limit {
	age, segment := policy.StreamLimits(s.Args, s.inherited)
	limits := map[string]Limit{}
	for key, value := range map[string]int64{
		maxAge: cmp.Or(age, -1), maxBytes: s.maxBytes(),
		segmentBytes: cmp.Or(segment, stream.DefaultSegmentBytes), maxBatch: number(s.Args, "x-"+maxBatch),
	} {
		_, has := s.Args.Get("x-" + key)
		limits[key] = Limit{value, has}
	}
	return limits
}
