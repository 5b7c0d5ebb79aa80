package queue

import (
	"testing"

	"github.com/firemq/firemq/broker/message"
)

func strictRig(t *testing.T, maxLength int64, overflow Overflow) *rig {
	return newRig(t, func(c *Config) {
		c.Quorum, c.OfferFirst, c.StrictPriorities = true, true, true
		c.MaxLength, c.Overflow = maxLength, overflow
	})
}

func TestEveryStrictPriorityExpires(t *testing.T) {
	r := strictRig(t, None, DropHead)
	r.publish(sent{})
	e, _ := r.q.Get(r.now, &r.out)
	r.requeue(Delivery{Entry: e})
	r.publish(sent{priority: 1, expiration: 300}, sent{priority: 8, expiration: 500})
	r.publish(sent{priority: 2}, sent{priority: 2, expiration: 100})
	for i, want := range []string{"!3expired", "!4expired"} {
		r.now = r.q.NextExpiry()
		r.q.Expire(r.now, &r.out)
		r.want(want, 4-i, 0)
	}
	if at := r.q.NextExpiry(); at != 0 {
		t.Errorf("a message behind the head of its priority expires at %d", at)
	}
}

func TestExpiredPrioritiesMakeRoomBeforeTheTimer(t *testing.T) {
	const backlog = 3 * sweep // packed, and more than one call removes
	for _, overflow := range []Overflow{DropHead, RejectPublish} {
		r := strictRig(t, backlog+1, overflow)
		for seq := range uint64(backlog) {
			r.q.Restore(Entry{Seq: seq + 1, Pos: seq + 1, Journaled: true, Expiry: r.now + 300})
		}
		keep, _ := r.publish(sent{priority: 9})
		r.now += 300
		_, accepted := r.publish(sent{})
		head, _ := r.q.Get(r.now, &r.out)
		for r.q.NextExpiry() != 0 {
			r.q.Expire(r.now, &r.out)
		}
		r.ok()
		if !accepted || head.Seq != keep.Seq || r.q.Len() != 1 {
			t.Errorf("overflow %d: accepted %t, head %d, %d left", overflow, accepted, head.Seq, r.q.Len())
		}
	}
}

// coldDisk never has a message at hand.
type coldDisk struct{}

func (coldDisk) Load(*Consumer, *Entry) *message.Message { return nil }

// overfull returns a queue with a limit of 3, whose consumer has returned 10 paged messages.
func overfull(t *testing.T, quorum bool, delay int64) *rig {
	r := newRig(t, func(c *Config) { c.MaxLength, c.Quorum, c.OfferFirst = 3, quorum, quorum })
	r.consumer(nil)
	r.publish(sent{times: 10}, sent{delay: 600})
	r.dispatch()
	r.seen()
	for _, d := range r.held {
		d.Entry.Msg, d.Entry.Pos, d.Entry.Journaled = nil, d.Entry.Seq, true
		r.q.RequeueFor(d.Consumer, d.Entry, Cause{RetryAt: r.now + delay}, r.now, &r.out)
	}
	r.out.Loader = coldDisk{}
	r.dispatch()
	r.now += delay
	return r
}

func TestLimitSparesMessagesThatAConsumerWaitsFor(t *testing.T) {
	for event, happen := range map[string]func(*rig){
		"timer":   func(r *rig) { r.q.Expire(r.now, &r.out) },
		"publish": func(r *rig) { r.publish(sent{}) },
		"policy":  func(r *rig) { r.q.Reconfigure(r.q.cfg, r.now, &r.out) },
		"ack":     func(r *rig) { r.q.Requeued(&r.out) },
		"delay":   func(r *rig) { r.now += 600 },
	} {
		for kind, r := range map[string]*rig{
			"classic retries": overfull(t, false, 500),
			"quorum retries":  overfull(t, true, 500),
			"quorum requeues": overfull(t, true, 0),
		} {
			happen(r)
			r.dispatch()
			happen(r)
			if r.q.NextExpiry() == 1 {
				t.Errorf("%s, %s: the timer spins during the read", kind, event)
			}
			r.out.Loader = nil
			r.dispatch()
			if len(r.out.Dead) > 0 || len(r.out.Deliver) < 10 {
				t.Errorf("%s, %s: %s", kind, event, r.seen())
			}
		}
	}
}

func TestLimitAppliesWhenTheOfferEnds(t *testing.T) {
	for event, happen := range map[string]func(*rig){
		"the consumer leaves":        func(r *rig) { r.q.RemoveConsumer(r.held[0].Consumer) },
		"publishers outrun the disk": func(r *rig) { r.publish(sent{times: sweep}) },
	} {
		r := overfull(t, true, 500)
		happen(r)
		r.q.Expire(r.now, &r.out)
		if r.q.Len() != 3 {
			t.Errorf("%s: %d messages remain", event, r.q.Len())
		}
	}
}

func TestQuorumQueueDropsItsExcessBeforeTheNextHeadExpires(t *testing.T) {
	r := newRig(t, func(c *Config) { c.MaxLength, c.Quorum, c.OfferFirst = 1, true, true })
	c := r.consumer(nil)
	r.publish(sent{}, sent{expiration: 50, times: 2})
	r.dispatch()
	r.want("1 2 3", 0, 3)
	r.now += 50
	r.q.RemoveConsumer(c)
	r.requeue(r.held...)
	r.dispatch()
	r.want("!1maxlen !2maxlen !3expired", 0, 0)
}
