package kafka

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/queuekey"
)

// A topic's settings are arguments of each of its streams, in the form of broker.Conn.CreateStream.

// setting is a topic setting of Kafka 4.
type setting struct {
	name    string
	synonym string // the broker setting that has its default, if any
	initial string // the default, in the form that syntax returns
	syntax  syntax

	// argument implements the setting. Without one, a value is only stored and reported, except in tiered.go.
	argument string // set by withArguments
	// unsupported explains why only the default is accepted.
	unsupported string
}

// reported returns the argument for a value that needs no implementation. Beside one of RabbitMQ's
// limits, it says that the topic's value replaces a policy's, even if that is lower.
func (c *setting) reported() string { return "kafka-config-" + c.name }

const (
	unlimited         = "9223372036854775807"
	defaultSegmentAge = "604800000"       // of a stream with retention.ms or compaction
	maxRecord         = math.MaxInt32 - 8 // Java's largest array

	maxAge = "max-age" // implements retention.ms for released builds, in whole seconds and segments

	cleanupPolicy   = "cleanup.policy"
	maxLag          = "max.compaction.lag.ms"
	maxMessageBytes = "max.message.bytes"
	minInSync       = "min.insync.replicas"
	minLag          = "min.compaction.lag.ms"
	retentionMillis = "retention.ms"
	segmentMillis   = "segment.ms"
)

// settings is sorted by name.
var settings = withArguments([]setting{
	{name: cleanupPolicy, synonym: "log.cleanup.policy", initial: "delete", syntax: policyList},
	{name: "compression.gzip.level", synonym: "compression.gzip.level", initial: "-1", syntax: gzipLevel},
	{name: "compression.lz4.level", synonym: "compression.lz4.level", initial: "9", syntax: intWithin(1, 17)},
	{
		name: "compression.type", synonym: "compression.type", initial: "producer",
		syntax: oneOf(queuekey.OfKafka("compression.type").Value.Choices...),
	},
	{name: "compression.zstd.level", synonym: "compression.zstd.level", initial: "3", syntax: intWithin(-131072, 22)},
	{name: "delete.retention.ms", synonym: "log.cleaner.delete.retention.ms", initial: "86400000", syntax: longFrom(0)},
	{name: "errors.deadletterqueue.group.enable", initial: "false", syntax: boolean, unsupported: "FireMQ does not support share groups"},
	{name: "file.delete.delay.ms", synonym: "log.segment.delete.delay.ms", initial: "60000", syntax: longFrom(0)},
	{name: "flush.messages", synonym: "log.flush.interval.messages", initial: "1", syntax: longFrom(1)},
	{name: "flush.ms", synonym: "log.flush.interval.ms", initial: unlimited, syntax: longFrom(0)},
	{name: "follower.replication.throttled.replicas", syntax: replicaList},
	{name: "index.interval.bytes", synonym: "log.index.interval.bytes", initial: "4096", syntax: intWithin(0, math.MaxInt32)},
	{name: "leader.replication.throttled.replicas", syntax: replicaList},
	{name: localBytes, synonym: "log.local.retention.bytes", initial: "-2", syntax: longFrom(-2)},
	{name: localMillis, synonym: "log.local.retention.ms", initial: "-2", syntax: longFrom(-2)},
	{name: maxLag, synonym: "log.cleaner.max.compaction.lag.ms", initial: unlimited, syntax: longFrom(1)},
	{
		name: "max.decompressed.message.bytes", synonym: "max.decompressed.message.bytes", initial: strconv.Itoa(maxRecord),
		syntax: intWithin(1, maxRecord),
	},
	{name: maxMessageBytes, synonym: "message.max.bytes", syntax: intWithin(0, math.MaxInt32)},
	{
		name: "message.timestamp.after.max.ms", synonym: "log.message.timestamp.after.max.ms", initial: "3600000",
		syntax: longFrom(0),
	},
	{
		name: "message.timestamp.before.max.ms", synonym: "log.message.timestamp.before.max.ms", initial: unlimited,
		syntax: longFrom(0),
	},
	{
		name: "message.timestamp.type", synonym: "log.message.timestamp.type", initial: "CreateTime",
		syntax: oneOf(queuekey.OfKafka("message.timestamp.type").Value.Choices...),
	},
	{name: "min.cleanable.dirty.ratio", synonym: "log.cleaner.min.cleanable.ratio", initial: "0.5", syntax: ratio},
	{name: minLag, synonym: "log.cleaner.min.compaction.lag.ms", initial: "0", syntax: longFrom(0)},
	{name: minInSync, synonym: minInSync, syntax: intWithin(1, math.MaxInt32)},
	{name: "preallocate", synonym: "log.preallocate", initial: "false", syntax: boolean},
	{name: "remote.copy.lag.bytes", synonym: "log.remote.copy.lag.bytes", initial: "-1", syntax: longFrom(-1)},
	{name: "remote.copy.lag.ms", synonym: "log.remote.copy.lag.ms", initial: "0", syntax: longFrom(-1)},
	{name: copyDisable, initial: "false", syntax: boolean},
	{name: deleteOnDisable, initial: "false", syntax: boolean},
	{name: remoteStorage, initial: "false", syntax: boolean},
	{name: "retention.bytes", synonym: "log.retention.bytes", initial: "-1", syntax: longFrom(math.MinInt64)},
	{name: retentionMillis, synonym: "log.retention.ms", initial: "-1", syntax: longFrom(-1)},
	// Kafka's minimum is 1 MiB, but released builds accept less.
	{name: "segment.bytes", synonym: "log.segment.bytes", initial: "67108864", syntax: intWithin(1, math.MaxInt32)},
	{name: "segment.index.bytes", synonym: "log.index.size.max.bytes", initial: "10485760", syntax: intWithin(4, math.MaxInt32)},
	{name: "segment.jitter.ms", synonym: "log.roll.jitter.ms", initial: "0", syntax: longFrom(0)},
	{name: segmentMillis, synonym: "log.roll.ms", initial: unlimited, syntax: longFrom(1)},
	{
		name: "unclean.leader.election.enable", synonym: "unclean.leader.election.enable", initial: "false", syntax: boolean,
		unsupported: "a cluster elects only a node that has all confirmed records",
	},
})

func withArguments(list []setting) []setting {
	for i := range list {
		list[i].argument = queuekey.OfKafka(list[i].name).Name
	}
	return list
}

func findSetting(name string) *setting {
	i, found := slices.BinarySearchFunc(settings, name, func(c setting, name string) int { return cmp.Compare(c.name, name) })
	if !found {
		return nil
	}
	return &settings[i]
}

func (s *Session) majority() int { return s.nodes()/2 + 1 }

func (s *Session) defaultOf(c *setting) string {
	switch c.name {
	case maxMessageBytes:
		return strconv.Itoa(s.opt.MaxMessageSize)
	case minInSync:
		return strconv.Itoa(s.majority())
	}
	return c.initial
}

// topicSettings reads the settings of a topic from its first stream. The zero value has the defaults.
type topicSettings struct {
	stream    streamSettings
	limits    map[string]broker.StreamLimit
	offloaded bool // a partition has records that are only in the bucket
}

// streamSettings is one version of a stream's arguments and policies.
type streamSettings interface {
	Argument(key string) string
	PolicyValue(key string) string
	Offloading(changes map[string]string) policy.Offloading
}

func settingsOf(t *broker.KafkaTopic) topicSettings {
	s := t.Online()[0].Stream().Settings()
	return topicSettings{s, s.Limits(), slices.ContainsFunc(t.Partitions, hasOffloaded)}
}

// defaultsOf returns the settings that apply when a client deletes the topic's own.
func defaultsOf(t *broker.KafkaTopic) topicSettings {
	s := t.Online()[0].Stream().Settings().Defaults()
	return topicSettings{stream: s, limits: s.Limits()}
}

// valueOf returns the value that is in effect, which may come from a policy. own reports whether the
// topic has set one.
func (s *Session) valueOf(t topicSettings, c *setting) (value string, own bool) {
	if t.stream == nil {
		return s.defaultOf(c), false
	}
	value, own = s.storedValue(t.stream, c)
	if c.name == minInSync && !own { // monitors raise an alarm if it exceeds the listed replicas
		return strconv.Itoa(listedReplicas(t.stream.Argument(factorArgument), s.majority())), false
	}
	if effective := s.tieredValue(t, c); effective != "" {
		return effective, own
	}
	limit, isLimit := t.limits[c.argument]
	if c.name == retentionMillis {
		limit, isLimit = t.limits[maxAge], true
		value = cmp.Or(value, s.inheritedValue(t, c))
		if exact, err := strconv.ParseInt(value, 10, 64); err == nil && exact >= 0 {
			limit.Value = min(limit.Value, exact)
		}
	}
	if !own && !isLimit && c.argument != "" {
		value = s.inheritedValue(t, c)
	}
	if !isLimit || limit.Value < 0 {
		return cmp.Or(value, s.defaultOf(c)), own
	}
	switch {
	case c.name == maxMessageBytes:
		limit.Value = min(limit.Value, int64(s.opt.MaxMessageSize))
	case c.syntax.kind == kmsg.ConfigTypeInt: // clients parse the value as its type
		limit.Value = min(limit.Value, math.MaxInt32)
	}
	return strconv.FormatInt(limit.Value, 10), own || limit.Argument
}

// inheritedValue returns what replaces the default of a setting that the topic has not set, or "".
func (s *Session) inheritedValue(t topicSettings, c *setting) string {
	if value, ok := c.syntax.parse(t.stream.PolicyValue(c.argument)); ok {
		return value
	}
	if c.name != segmentMillis {
		return ""
	}
	if s.compacts(t) || t.stream.Argument("retention-ms")+t.stream.PolicyValue("retention-ms") != "" {
		return defaultSegmentAge
	}
	return ""
}

func (s *Session) compacts(t topicSettings) bool {
	cleanup, _ := s.valueOf(t, findSetting(cleanupPolicy))
	return strings.Contains(cleanup, "compact")
}

// storedValue reverses setArguments. Clients of other protocols can declare any arguments, so it
// skips a value that is invalid or not in effect.
func (s *Session) storedValue(stream streamSettings, c *setting) (value string, found bool) {
	if c.argument != "" {
		value, found = c.syntax.parse(stream.Argument(c.argument))
	}
	if found {
		return value, true
	}
	value, found = c.syntax.parse(stream.Argument(c.reported()))
	if !found || value == "" || s.checkSupported(c, value) != nil || c.argument != "" && value != c.initial && value[0] != '-' {
		return "", false
	}
	return value, true
}

// checkSupported refuses a valid value whose behaviour the broker cannot provide.
func (s *Session) checkSupported(c *setting, value string) *wire.Error {
	var reason string
	switch n, _ := strconv.Atoi(value); {
	case c.unsupported != "" && value != c.initial:
		reason = fmt.Sprintf("%s; use %s", c.unsupported, c.initial)
	case c.name == maxMessageBytes && n > s.opt.MaxMessageSize:
		reason = fmt.Sprintf("the broker's limit is %d; see --max-message-size", s.opt.MaxMessageSize)
	case c.name == minInSync && n > s.majority(): // a majority satisfies every lower minimum
		reason = fmt.Sprintf("a write waits for a majority of the nodes; use at most %d", s.majority())
	default:
		return nil
	}
	return wire.Errorf(wire.InvalidConfig, "cannot set %s to %.64q: %s", c.name, value, reason)
}

// setArguments notes the arguments that store a checked value. An empty argument is absent.
func (s *Session) setArguments(arguments map[string]string, c *setting, value string) *wire.Error {
	arguments[c.reported()] = ""
	if c.argument != "" {
		arguments[c.argument] = ""
	}
	if c.name == retentionMillis {
		arguments[maxAge] = ""
	}
	key := queuekey.OfKafka(c.name)
	released := key.Check == queuekey.Always // all nodes know the argument during a rolling upgrade
	switch n, _ := strconv.ParseInt(value, 10, 64); {
	case value == "":
	case c.argument == "" || n < 0: // the absence of a limit has no argument
		arguments[c.reported()] = value
	case released || s.b.CheckTopicSettings() == nil:
		arguments[c.argument] = value
		if key.Merge == queuekey.LowerWins { // see reported
			arguments[c.reported()] = value
		}
	case c.name == retentionMillis: // rounded up, so that nothing is deleted early
		arguments[maxAge] = strconv.FormatInt(max(n-1, 0)/1000+1, 10) + "s"
		arguments[c.reported()] = value
	case value == c.initial:
		arguments[c.reported()] = value
	default:
		return wire.Errorf(wire.InvalidConfig, "cannot set %s to %.64q: %v", c.name, value, s.b.CheckTopicSettings())
	}
	return nil
}

// syntax is the type of a setting with its valid values.
type syntax struct {
	kind     kmsg.ConfigType
	expected string
	// parse returns a valid value in the form that Kafka reports.
	parse func(text string) (value string, ok bool)
}

func integer(kind kmsg.ConfigType, least, most int64) syntax {
	return syntax{kind, fmt.Sprintf("an integer between %d and %d", least, most), func(text string) (string, bool) {
		if text == "" { // the usual case of valueOf, for which ParseInt would allocate an error
			return "", false
		}
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < least || n > most {
			return "", false
		}
		return strconv.FormatInt(n, 10), true
	}}
}

func intWithin(least, most int64) syntax { return integer(kmsg.ConfigTypeInt, least, most) }

func longFrom(least int64) syntax { return integer(kmsg.ConfigTypeLong, least, math.MaxInt64) }

func oneOf(values ...string) syntax {
	return syntax{kmsg.ConfigTypeString, "one of " + strings.Join(values, ", "), func(text string) (string, bool) {
		return text, slices.Contains(values, text)
	}}
}

var boolean = syntax{kmsg.ConfigTypeBoolean, "true or false", func(text string) (string, bool) {
	text = strings.ToLower(text)
	return text, text == "true" || text == "false"
}}

var gzipLevels = intWithin(-1, 9)

var gzipLevel = syntax{kmsg.ConfigTypeInt, "-1, or an integer between 1 and 9", func(text string) (string, bool) {
	value, ok := gzipLevels.parse(text)
	return value, ok && value != "0"
}}

var ratio = syntax{kmsg.ConfigTypeDouble, "a number between 0 and 1", func(text string) (string, bool) {
	x, err := strconv.ParseFloat(text, 64)
	if err != nil || !(0 <= x && x <= 1) {
		return "", false
	}
	if x == 0 || x == 1 {
		return strconv.FormatFloat(math.Abs(x), 'f', 1, 64), true
	}
	return strconv.FormatFloat(x, 'f', -1, 64), true
}}

// maxList bounds a list in bytes, because each of up to a thousand streams stores it.
const maxList = 4096

// splitList returns the distinct items of a list in order.
func splitList(text string) []string {
	if strings.TrimSpace(text) == "" {
		return nil
	}
	items := strings.Split(text, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return distinct(items, itself)
}

func listOf(expected string, valid *regexp.Regexp) syntax {
	return syntax{kmsg.ConfigTypeList, expected, func(text string) (string, bool) {
		if len(text) > maxList {
			return "", false
		}
		value := strings.Join(splitList(text), ",")
		return value, valid.MatchString(value)
	}}
}

var (
	policyList  = listOf("delete, compact or both", regexp.MustCompile(`^(delete|compact)(,(delete|compact))?$`))
	replicaList = listOf(fmt.Sprintf("* or a list of PARTITION:BROKER with up to %d bytes", maxList), regexp.MustCompile(`^(\*|\d+:\d+(,\d+:\d+)*)?$`))
)
