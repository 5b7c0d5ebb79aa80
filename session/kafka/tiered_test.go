package kafka

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/bucket/ranged"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// playTiered has a bucket from which nothing may be read. Only a scene with a journal can offload.
func playTiered(t *testing.T, journal string, test func(*scene, *client)) {
	synctest.Test(t, func(t *testing.T) {
		index := offload.NewIndex(vfs.NewMem(), "/")
		tier := offload.NewTier(index, offload.Options{Store: struct{ ranged.Getter }{}})
		s := newSceneWith(t, journal, broker.Offloading{Tier: tier, MayOffload: func() error { return nil }, RecordOffloaded: index.Add})
		test(s, s.dial())
	})
}

// produceAndOffload adds a segment, offloads those that are due, and returns their number.
func (c *client) produceAndOffload(shortage int64) int {
	c.produceOne(one(0))
	c.wait(time.Minute)
	streams := c.s.broker.StoredFiles().Streams()
	due, _ := streams.Due(shortage)
	list, release := c.s.broker.PinStreams()
	var files []offload.File
	for _, f := range list() {
		if slices.Contains(due.Names, f.Name) {
			files = append(files, offload.File{Name: f.Name, Extents: []offload.Extent{{Object: "data/1", Length: f.Size}}})
		}
	}
	release()
	must.Succeed(c.s, streams.Offload(files))
	return len(files)
}

func (c *client) tiering() string {
	return strings.Join([]string{c.get(remoteStorage), c.get(copyDisable), c.get(localBytes), c.get(localMillis)}, " ")
}

func (s *scene) limitLocalBytes(limit int64, operator bool) {
	p, err := policy.Make("p", "", table.Table{{Name: "local-retention-bytes", Value: table.IntValue(limit)}}, 0, "all", operator)
	must.Succeed(s, err)
	s.equal("set the policy", s.broker.PutPolicy(broker.PolicyDef{VHost: "/", Operator: operator, Policy: p}), "<nil>")
}

func TestRulesOfRemoteStorage(t *testing.T) {
	const on = "remote.storage.enable=true "
	for configs, want := range map[string]int16{
		"local.retention.ms=9 retention.ms=5 cleanup.policy=compact":             0,
		on + "local.retention.ms=5 retention.ms=5 local.retention.bytes=-1":      0,
		on + "local.retention.ms=-2 retention.ms=5 remote.log.copy.disable=true": 0,

		on + "local.retention.ms=9 retention.ms=5":               wire.InvalidConfig,
		on + "retention.bytes=5 local.retention.bytes=-1":        wire.InvalidConfig,
		on + "local.retention.ms=5 remote.log.copy.disable=true": wire.InvalidConfig,
		on + "cleanup.policy=compact,delete":                     wire.InvalidConfig,
		"cleanup.policy=compact " + on:                           wire.InvalidConfig,
		"local.retention.ms=9 retention.ms=5 " + on:              wire.InvalidConfig,
	} {
		playTiered(t, "", func(s *scene, c *client) {
			topic := kmsg.CreateTopicsRequestTopic{Topic: "new", NumPartitions: 2, ReplicationFactor: -1}
			all := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
			var last int16
			for config := range strings.FieldsSeq(configs) {
				name, value, _ := strings.Cut(config, "=")
				topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
				all.Configs = append(all.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
				last = c.set(name, value)
			}
			created := c.call(&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}}).(*kmsg.CreateTopicsResponse)
			replaced := c.call(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{all}}).(*kmsg.AlterConfigsResponse)
			s.equal(configs, []int16{last, created.Topics[0].ErrorCode, replaced.Resources[0].ErrorCode}, []int16{want, want, want})
		})
	}
}

func TestRemoteStorageIsEnabledAndDisabled(t *testing.T) {
	playTiered(t, "/journal", func(s *scene, c *client) {
		c.set("segment.bytes", "1")
		c.set(localBytes, "0")
		c.produceOne(one(0))
		s.equal("offloaded before it is enabled", c.produceAndOffload(1<<20), 0)
		c.set(remoteStorage, "true")
		s.equal("offloaded with a limit", c.produceAndOffload(0), 2)
		c.set(localBytes, "")
		s.equal("offloaded without a limit", c.produceAndOffload(0), 0)
		s.equal("offloaded near the disk alarm", c.produceAndOffload(1<<20), 2)
		c.set(copyDisable, "true")
		s.equal("offloaded while read-only", c.produceAndOffload(1<<20), 0)

		q, _ := s.broker.Queue("/", "t")
		s.equal("disable", c.set(remoteStorage, "false"), wire.InvalidConfig)
		s.equal("reset", c.set(remoteStorage, ""), wire.InvalidConfig)
		c.set(deleteOnDisable, "true")
		s.equal("start offset", q.Counts().Stream.First, 0)
		s.equal("disable and delete", c.set(remoteStorage, "false"), 0)
		s.equal("start offset after the deletion", q.Counts().Stream.First, 4)
		s.equal("settings", c.tiering(), "false true -2 -2")
	})
}

func TestTopicInheritsLocalRetention(t *testing.T) {
	playTiered(t, "", func(s *scene, c *client) {
		s.declareWith(map[string]string{"local-retention-bytes": "9", "local-retention-ms": "7"})
		s.equal("arguments", c.tiering(), "true false 9 7")
		s.limitLocalBytes(5, false)
		s.equal("a lower policy", c.tiering(), "true false 5 7")
		c.set(localBytes, "20")
		c.set(remoteStorage, "false")
		s.equal("the topic's own settings", c.tiering(), "false false 20 7")
		s.limitLocalBytes(10, true)
		s.equal("an operator policy", c.tiering(), "true false 10 7")
		s.equal("leave it", c.set(remoteStorage, "false"), wire.InvalidConfig)
	})
}

func TestTopicKeepsOffloadedRecordsWithoutItsPolicy(t *testing.T) {
	playTiered(t, "/journal", func(s *scene, c *client) {
		s.limitLocalBytes(0, false)
		c.set("segment.bytes", "1")
		c.produceOne(one(0))
		s.equal("offloaded", c.produceAndOffload(0), 1)
		s.broker.DeletePolicy("/", "p", false)
		s.equal("disable", c.set(remoteStorage, "false"), wire.InvalidConfig)
		s.equal("compact", c.set(cleanupPolicy, "compact"), wire.InvalidConfig)
		c.set(deleteOnDisable, "true")
		s.equal("reset", c.set(remoteStorage, ""), 0)
		s.equal("settings", c.tiering(), "true true -2 -2")
	})
}
