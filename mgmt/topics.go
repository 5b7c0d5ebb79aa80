package mgmt

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/session/kafka"
)

// Topics have the permissions of the Kafka protocol here too.

// topicReader describes the topics of one vhost, as far as a user may see them.
type topicReader struct {
	*kafkaViewer
	vhost  string
	groups map[string]int    // by topic
	lags   map[string]uint64 // the largest of each topic
}

// topicReader returns nil if the vhost has just been removed. The caller must close any other result.
func (r *request) topicReader(vhost string) *topicReader {
	v := r.kafkaViewer(vhost)
	if v == nil {
		return nil
	}
	t := &topicReader{kafkaViewer: v, vhost: vhost, groups: map[string]int{}, lags: map[string]uint64{}}
	hub := r.s.kafkaHub()
	if hub == nil {
		return t
	}
	for _, g := range stats.KafkaGroups(r.s.opt.Broker, hub, vhost, v.seesGroup, v.seesPartition) {
		for i, topic := range g.Topics {
			t.groups[topic]++
			t.lags[topic] = max(t.lags[topic], g.TopicLags[i])
		}
	}
	return t
}

func (r *topicReader) seesTopic(t *broker.KafkaTopic) bool {
	return t != nil && kafka.IsTopicName(t.Name) && r.sees(acl.Topic, t.Name)
}

// describe returns a topic without its settings.
func (r *topicReader) describe(t *broker.KafkaTopic) api.TopicDetail {
	d := api.TopicDetail{Topic: api.Topic{
		Name: t.Name, VHost: r.vhost, PartitionCount: len(t.Partitions), GroupCount: r.groups[t.Name], Lag: r.lags[t.Name],
	}}
	for i, q := range t.Partitions {
		if t.Foreign(i) && !r.sees(acl.Topic, t.Streams[i]) {
			continue
		}
		p := api.TopicPartition{Partition: i, Stream: t.Streams[i], Online: q != nil}
		if q == nil {
			d.OfflineCount++
		} else {
			c := q.Counts()
			p.FirstOffset, p.EndOffset = q.Stream().Range()
			p.Messages, p.MessageBytes = c.Ready, c.ReadyBytes
			d.OffloadedBytes += c.Stream.OffloadedBytes
		}
		d.Messages += p.Messages
		d.MessageBytes += p.MessageBytes
		d.Partitions = append(d.Partitions, p)
	}
	d.LocalBytes = d.MessageBytes - d.OffloadedBytes
	return d
}

func listTopics(r *request) error {
	var all []api.Topic
	for _, vhost := range r.visible() {
		reader := r.topicReader(vhost)
		if reader == nil {
			continue
		}
		for _, t := range r.s.opt.Broker.KafkaTopics(vhost) {
			if reader.seesTopic(t) {
				all = append(all, reader.describe(t).Topic)
			}
		}
		reader.close()
	}
	return list(r, all, func(t *api.Topic) string { return t.Name }, func(t *api.Topic, _ jsonview.Parts) api.Topic { return *t })
}

func getTopic(r *request) error {
	reader := r.topicReader(r.vars["vhost"])
	if reader == nil {
		return missing(ops.VHostNotFound)
	}
	defer reader.close()
	t := r.s.opt.Broker.KafkaTopic(reader.vhost, r.vars["name"])
	if !reader.seesTopic(t) {
		return missing(ops.TopicNotFound)
	}
	d := reader.describe(t)
	if reader.may(acl.DescribeConfigs, acl.Topic, t.Name) {
		for _, s := range r.topicAdmin(nil).Settings(t) {
			d.Settings = append(d.Settings, api.TopicSetting(s))
		}
	}
	return r.ok(d)
}

func (r *request) topicAdmin(c *broker.Conn) kafka.TopicAdmin {
	var opt kafka.Options
	if r.s.opt.KafkaOptions != nil {
		opt = r.s.opt.KafkaOptions()
	}
	return kafka.NewTopicAdmin(r.s.opt.Broker, c, opt)
}

// changeTopic checks an operation on the topic in the path before it reveals whether that exists.
func (r *request) changeTopic(op acl.Operation, change func(*broker.Conn, *broker.KafkaTopic) *broker.Error) error {
	return r.act(func(c *broker.Conn) error {
		t, e := r.topicAdmin(c).Find(r.vars["name"], op)
		if e == nil && t == nil {
			return missing(ops.TopicNotFound)
		}
		if e == nil {
			e = change(c, t)
		}
		return topicFailure(e)
	})
}

// topicFailure keeps the reason of a refused access, because no client of RabbitMQ parses it here.
func topicFailure(e *broker.Error) error {
	switch {
	case e == nil:
		return nil
	case e.Kind == broker.AccessRefused:
		return notAuthorised(e.Text)
	}
	return refusal(e).ifMissing(ops.TopicNotFound)
}

// settingTexts converts the values of JSON to those of the Kafka protocol.
func settingTexts(in ops.SettingValues) (map[string]string, error) {
	texts := make(map[string]string, len(in.Settings))
	for name, value := range in.Settings {
		switch value.(type) {
		case nil:
			texts[name] = ""
		case string, bool, json.Number:
			texts[name] = fmt.Sprint(value)
		default:
			return nil, badRequestf("the setting %.64q must be a text, a number, true, false or null", name)
		}
	}
	return texts, nil
}

func createTopic(r *request, input input[ops.NewTopic]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	settings, err := settingTexts(in.SettingValues)
	if err != nil {
		return err
	}
	var partitions int
	if in.Partitions != nil {
		partitions = *in.Partitions
		if partitions < 1 {
			return badRequest("partitions must be at least 1; omit it for the default")
		}
	}
	return r.act(func(c *broker.Conn) error {
		if e := r.topicAdmin(c).Create(r.vars["name"], partitions, settings); e != nil {
			return topicFailure(e)
		}
		return r.done(true)
	})
}

func alterTopic(r *request, input input[ops.SettingValues]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	settings, err := settingTexts(*in)
	if err != nil {
		return err
	}
	if len(settings) == 0 {
		return badRequest("settings is empty: name at least one, such as retention.ms")
	}
	err = r.changeTopic(acl.AlterConfigs, func(c *broker.Conn, t *broker.KafkaTopic) *broker.Error {
		before, after, e := r.topicAdmin(c).Alter(t, settings)
		for _, name := range slices.Sorted(maps.Keys(after)) {
			r.preview.Settings = append(r.preview.Settings, api.SettingChange{Name: name, Old: before[name], New: after[name]})
		}
		return e
	})
	if err != nil {
		return err
	}
	return r.ok(r.preview.Settings)
}

func addPartitions(r *request, input input[ops.PartitionCount]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	err = r.changeTopic(acl.Alter, func(c *broker.Conn, t *broker.KafkaTopic) *broker.Error {
		return r.topicAdmin(c).AddPartitions(t, in.Partitions)
	})
	if err != nil {
		return err
	}
	return r.done(false)
}

func deleteTopic(r *request) error {
	err := r.changeTopic(acl.Describe, func(c *broker.Conn, t *broker.KafkaTopic) *broker.Error {
		return c.PlanDeleteKafkaTopic(t).Run() // it checks the deletion
	})
	if err != nil {
		return err
	}
	return r.done(false)
}

// withoutPartitions omits the streams that belong to a topic with another name.
func (r *request) withoutPartitions(queues []*broker.Queue) []*broker.Queue {
	type stream struct{ vhost, name string }
	partitions := map[stream]bool{}
	for _, vhost := range r.scope() {
		for _, topic := range r.s.opt.Broker.TopicDefs(vhost) {
			for _, p := range topic.Partitions {
				partitions[stream{vhost, p.Stream}] = kafka.IsTopicName(topic.Name) && (len(topic.Partitions) > 1 || p.Stream != topic.Name)
			}
		}
	}
	return slices.DeleteFunc(queues, func(q *broker.Queue) bool { return q.IsStream() && partitions[stream{q.VHost(), q.Name()}] })
}
