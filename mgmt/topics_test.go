package mgmt_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

const topics = "/kafka/topics/%2F"

func (c *client) topicSetting(topic, name string) api.TopicSetting {
	c.t.Helper()
	settings := get[api.TopicDetail](c, topics+"/"+topic).Settings
	return settings[slices.IndexFunc(settings, func(s api.TopicSetting) bool { return s.Name == name })]
}

func TestTopicsHaveSizeAndLag(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.want(201, "PUT", topics+"/single", object{})
	c.fillQueue("jobs", 0, object{})
	list := get[[]api.Topic](c, "/kafka/topics")
	if len(list) != 2 || list[1].Name != "single" || list[1].PartitionCount != 1 {
		t.Fatalf("%+v", list)
	}
	// audit lags by 5 and 2 records, and billing by 3 and 3.
	if o := list[0]; o.PartitionCount != 2 || o.Messages != 8 || o.MessageBytes == 0 || o.GroupCount != 2 || o.Lag != 7 {
		t.Errorf("%+v", o)
	}
	var names []string
	for _, q := range get[[]api.Queue](c, "/queues?hide_partitions=true") {
		names = append(names, q.Name)
	}
	if !slices.Equal(names, []string{"jobs", "single"}) {
		t.Errorf("the list without partitions has %q", names)
	}
	c.want(204, "DELETE", "/queues/%2F/orders-1", nil)
	d := get[api.TopicDetail](c, topics+"/orders")
	if d.OfflineCount != 1 || d.Partitions[0].EndOffset != 5 || d.Partitions[1].Online {
		t.Errorf("%+v", d)
	}
}

func TestKafkaClientsSeeTheChangesOfTopics(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.want(201, "PUT", topics+"/clicks", object{"partitions": 2, "settings": object{"retention.ms": 86400000, "cleanup.policy": "compact"}})
	c.want(204, "POST", topics+"/clicks/partitions", object{"partitions": 3})
	changed := c.want(200, "POST", topics+"/clicks/settings", object{"settings": object{"retention.bytes": "1000000", "cleanup.policy": nil}})
	if want := `{"name":"cleanup.policy","old_value":"compact","new_value":"delete"}`; !strings.Contains(changed.body, want) {
		t.Errorf("%s lacks %s", changed.body, want)
	}
	k := c.dialKafka()
	metadata := kafkatest.Call[*kmsg.MetadataResponse](k, &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("clicks")}}})
	if n := len(metadata.Topics[0].Partitions); n != 3 {
		t.Errorf("%d partitions", n)
	}
	described := kafkatest.Call[*kmsg.DescribeConfigsResponse](k, &kmsg.DescribeConfigsRequest{
		Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "clicks"}},
	})
	var own []string
	for _, config := range described.Resources[0].Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own = append(own, config.Name+"="+*config.Value)
		}
	}
	if !slices.Equal(own, []string{"retention.bytes=1000000", "retention.ms=86400000"}) {
		t.Errorf("Kafka clients see %q", own)
	}
}

func TestInvalidTopicChangesAreRefused(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	for _, row := range []struct {
		request string
		body    object
		says    string
	}{
		{"PUT /orders", object{}, "already exists"},
		{"PUT /a%20b", object{}, "invalid topic name"},
		{"PUT /__consumer_offsets", object{}, "reserves its name"},
		{"PUT /new", object{"partitions": 0}, "at least 1"},
		{"PUT /new", object{"partitions": 1 << 20}, "between 1 and"},
		{"PUT /new", object{"settings": object{"retention": 1}}, "unknown topic setting"},
		{"POST /orders/settings", object{"settings": object{"retention.ms": "1h"}}, "expected an integer"},
		{"POST /orders/settings", object{"settings": object{"retention.ms": []int{1}}}, "must be a text"},
		{"POST /orders/settings", object{"settings": object{"retention": nil}}, "unknown topic setting"},
		{"POST /orders/settings", object{}, "name at least one"},
		{"POST /orders/partitions", object{"partitions": 2}, "has 2 partitions"},
	} {
		method, path, _ := strings.Cut(row.request, " ")
		if a := c.want(400, method, topics+path, row.body); !strings.Contains(a.body, row.says) {
			t.Errorf("%s: %s, want %q", row.request, a.body, row.says)
		}
	}
	c.want(404, "DELETE", topics+"/new", nil)
}

func TestTopicsNeedKafkasPermissions(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.want(201, "PUT", topics+"/secret", object{})
	reader := c.addUser("reader", "management").grant("/", "^$", "^$", "^orders$")
	if list := get[[]api.Topic](reader, topics); len(list) != 1 || list[0].Name != "orders" || list[0].GroupCount != 0 {
		t.Errorf("%+v", list)
	}
	reader.want(404, "GET", topics+"/secret", nil)
	reader.want(401, "PUT", topics+"/new", object{})
	for _, name := range []string{"/orders", "/secret", "/absent"} {
		reader.want(401, "POST", topics+name+"/settings", object{"settings": object{"retention.ms": 1}})
		reader.want(401, "POST", topics+name+"/partitions", object{"partitions": 5})
		reader.want(401, "DELETE", topics+name, nil)
	}
}

func TestPreviewOfTopicSettingsCountsTheLoss(t *testing.T) {
	c := startKafkaGroups(t, server.Options{})
	c.want(201, "PUT", topics+"/logs", object{"settings": object{"segment.bytes": 1}})
	for range 4 {
		c.publishWith("amq.default", "logs", object{})
	}
	const path = topics + "/logs/settings"
	shrink := object{"settings": object{"retention.bytes": 1}}
	p := c.preview("POST", path, shrink)
	if p.Lost != 3 || p.Undo == nil || p.Undo.Possible || p.Settings[0] != (api.SettingChange{Name: "retention.bytes", Old: "-1", New: "1"}) {
		t.Errorf("%+v", p)
	}
	c.want(409, "POST", path+"?max-lost=2", shrink)
	if s := c.topicSetting("logs", "retention.bytes"); s.Own {
		t.Errorf("the refused change has set %+v", s)
	}
	if p := c.preview("POST", path, object{"settings": object{"cleanup.policy": "compact"}}); p.Lost != 0 || p.AtRisk != 4 {
		t.Errorf("%+v", p)
	}
	c.want(200, "POST", path+"?max-lost=3", shrink)
	if s := c.topicSetting("logs", "retention.bytes"); !s.Own || s.Value != "1" {
		t.Errorf("the change has set %+v", s)
	}
}
