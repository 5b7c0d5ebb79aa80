package broker

import (
	"time"

	"github.com/firemq/firemq/internal/acl"
)

// TopicChange is a change of a Kafka topic whose permissions have been checked. Changing a thousand
// streams takes too long for an event loop, so the connection's reader plans the change, another
// goroutine calls Apply, and the reader then calls Finish.
type TopicChange struct {
	// Existed reports after Finish that a topic was not created, because it exists.
	Existed bool

	client  *Conn
	streams int
	apply   func(*Conn) *Error // nil if the change is refused
	err     *Error
	took    time.Duration
}

func (c *Conn) planTopicChange(refusal *Error, streams int, apply func(*Conn) *Error) *TopicChange {
	c.pace.Charge(streams)
	if refusal != nil {
		return &TopicChange{client: c, err: refusal}
	}
	return &TopicChange{client: c, streams: streams, apply: apply}
}

// PlanCreateKafkaTopic takes arguments as CreateStream does.
// Errors: those of CheckKafkaTopic and CreateSuperStream.
func (c *Conn) PlanCreateKafkaTopic(name string, partitions int, arguments map[string]string) (change *TopicChange) {
	claims, refusal := c.claimNames(name, 0, partitions)
	change = c.planTopicChange(refusal, partitions, func(admin *Conn) (e *Error) {
		change.Existed, e = admin.createTopic(name, claims, arguments)
		return e
	})
	return change
}

// PlanAddKafkaPartitions raises the number of partitions. The new ones copy the arguments of the
// first. A topic's only stream keeps its name and becomes the first partition of a new super stream.
// Errors: those of PlanCreateKafkaTopic, and NotFound.
func (c *Conn) PlanAddKafkaPartitions(t *KafkaTopic, total int) *TopicChange {
	claims, refusal := c.mayAddPartitions(t, total)
	return c.planTopicChange(refusal, max(total-len(t.Partitions), 0), func(admin *Conn) *Error {
		return admin.addPartitions(t, claims)
	})
}

// PlanDeleteKafkaTopic atomically deletes a topic and its messages, but no other stream that is
// bound to its exchange. Errors: AccessRefused, NotFound, PreconditionFailed.
func (c *Conn) PlanDeleteKafkaTopic(t *KafkaTopic) *TopicChange {
	return c.planTopicChange(c.mayChangeTopic(t, acl.Delete), len(t.Partitions), func(admin *Conn) *Error {
		return admin.deleteTopic(t)
	})
}

// PlanAlterKafkaTopic sets arguments of all partitions, in the form of CreateStream. An empty value
// removes an argument. Apply calls edit for the changes, which may be none. No other client alters
// the topic between that call and the change. Errors: AccessRefused, NotFound, PreconditionFailed.
func (c *Conn) PlanAlterKafkaTopic(t *KafkaTopic, edit func(current *KafkaTopic) map[string]string) *TopicChange {
	return c.planTopicChange(c.mayConfigureTopic(t, acl.AlterConfigs), len(t.Partitions), func(admin *Conn) *Error {
		return admin.alterTopic(t, edit)
	})
}

// PlanAlterKafkaPartitions sets one argument of some partitions, in the form of CreateStream. byValue has
// streams of t. The change is atomic for each value. Errors: those of PlanAlterKafkaTopic.
func (c *Conn) PlanAlterKafkaPartitions(t *KafkaTopic, key string, byValue map[string][]*Queue) *TopicChange {
	var refusal *Error
	if !c.rights.AdmitsOnCluster(acl.Alter, false) { // Kafka's permission for a reassignment
		refusal = c.mayConfigureTopic(t, acl.Alter)
	}
	return c.planTopicChange(refusal, len(t.Partitions), func(admin *Conn) *Error {
		admin.b.topicSettings.Lock()
		defer admin.b.topicSettings.Unlock()
		if admin.KafkaTopicByUUID(t.UUID) == nil {
			return refuse(NotFound, "topic '%s' has been deleted", t.Name)
		}
		for value, queues := range byValue {
			if e := admin.alterStreams(queues, map[string]string{key: value}); e != nil {
				return e
			}
		}
		admin.audit("topic.alter", "topic", t.Name)
		return nil
	})
}

// Apply makes the change through an internal connection. Any goroutine may call it. A deletion and a
// change of settings submit to the review that is attached to the client.
func (t *TopicChange) Apply() {
	if t.apply == nil {
		return
	}
	v, began := t.client.vhost, time.Now()
	admin, e := t.client.b.Administer(v.name)
	if e != nil {
		t.err = e
		return
	}
	defer admin.Close()
	if admin.vhost != v { // the permissions were those of a deleted vhost
		t.err = refuse(NotAllowed, "vhost %s not found", v.name)
		return
	}
	admin.principal, admin.review = t.client, t.client.review
	t.err = t.apply(admin)
	admin.EndTurn()
	t.took = time.Since(began)
}

// Finish returns the change's error. It throttles the client as if its reader had done the work, and
// makes the next Channel.Answer wait until the change is on disk.
func (t *TopicChange) Finish() *Error {
	c := t.client
	for range t.streams {
		c.costly()
	}
	c.pace.AdjustTime(t.took)
	c.promiseAll()
	return t.err
}

// Run calls Apply and Finish, for a caller that is not an event loop.
func (t *TopicChange) Run() *Error {
	t.Apply()
	return t.Finish()
}
