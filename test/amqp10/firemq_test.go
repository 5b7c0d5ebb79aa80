package amqp10

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"

	"github.com/firemq/firemq/internal/must"
)

func TestTemporaryTopic(t *testing.T) {
	t.Parallel()
	startFireMQ(t, "").play(t, func(s *scene) {
		first := must.Get(s.session.NewReceiver(s.ctx, "", dynamicSource("temporary-topic")))(s)
		other := must.Get(s.session.NewReceiver(s.ctx, first.Address(), nil))(s)
		s.send(first.Address(), durable("x"))
		s.accept(first, "x")
		s.accept(other, "x")
	})
}

// Each round is killed while publishes are in flight. Every accepted message must survive.
func TestKill(t *testing.T) {
	t.Parallel()
	data, accepted := t.TempDir(), map[string]bool{}
	for round := range 3 {
		startFireMQ(t, data).play(t, func(s *scene) {
			management := s.client(s.url).Management()
			for _, name := range []string{"load", fmt.Sprint("rich", round)} {
				must.Get(management.DeclareQueue(s.ctx, &rmq.ClassicQueueSpecification{Name: name}))(s)
			}
			s.send(fmt.Sprint("/queues/rich", round), richMessages()...)
			sender, receipts := s.sender("/queues/load"), make(chan amqp.SendReceipt, 200)
			go func() {
				defer close(receipts)
				for i := 0; ; i++ {
					m := durable(fmt.Sprint(round, "-", i))
					m.DeliveryTag = m.GetData()
					receipt, err := sender.SendWithReceipt(s.ctx, m, nil)
					if err != nil {
						return
					}
					receipts <- receipt
				}
			}()
			killAt := len(accepted) + 1000
			for receipt := range receipts {
				state, _ := receipt.Wait(s.ctx)
				if _, ok := state.(*amqp.StateAccepted); ok {
					accepted[string(receipt.DeliveryTag())] = true
				}
				if len(accepted) == killAt {
					s.firemq.Kill()
				}
			}
			must.Succeed(s, s.ctx.Err())
		})
	}
	startFireMQ(t, data).play(t, func(s *scene) {
		s.equal("enough were accepted", len(accepted) >= 3000, true)
		r := s.receiver("load", &amqp.ReceiverOptions{Credit: 100000})
		for len(accepted) > 0 {
			delete(accepted, string(must.Get(r.Receive(s.ctx, nil))(s).GetData()))
		}
		// These messages are only in the journal, from which a modified outcome has to load them.
		r = s.receiver("rich0", &amqp.ReceiverOptions{Credit: 10})
		for _, m := range s.receiveRich(r) {
			must.Succeed(s, r.ModifyMessage(s.ctx, m, &amqp.ModifyMessageOptions{Annotations: amqp.Annotations{"x-opt-try": "2"}}))
		}
		for _, m := range s.receiveRich(r) {
			s.equal("annotation", m.Annotations["x-opt-try"], "2")
			must.Succeed(s, r.AcceptMessage(s.ctx, m))
		}
		must.Succeed(s, r.Close(s.ctx))
		s.firemq.Stop(s)
	})
	startFireMQ(t, data).play(t, func(s *scene) { s.awaitReady("rich0", 0) })
}

// An alarm stops publishers, but not consumers and management requests on their connection. It also
// pages out transient messages.
func TestAlarm(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	startFireMQ(t, data).play(t, func(s *scene) {
		queue, transient := s.queue(nil), richMessages()
		for _, m := range transient {
			m.Header = nil
		}
		s.send("/queues/"+queue, transient...)
		sender := s.sender("/queues/" + s.queue(nil))
		s.firemq.ForceMemoryAlarm(s, true)
		s.eventually("the messages are paged", func() bool {
			for _, segment := range must.Get(filepath.Glob(filepath.Join(data, "journal", "*")))(s) {
				if b, _ := os.ReadFile(segment); strings.Contains(string(b), "x-checksum") {
					return true
				}
			}
			return false
		})
		// The turn that answers the first attach can withdraw the credit after that answer.
		s.sender("/queues/" + queue)
		s.sender("/queues/" + queue)
		brief, cancel := context.WithTimeout(s.ctx, 300*time.Millisecond)
		defer cancel()
		if sender.Send(brief, durable("blocked"), nil) == nil {
			s.Error("published during the alarm")
		}
		must.Get(s.client(s.url).Management().QueueInfo(s.ctx, queue))(s)
		r := s.receiver(queue, &amqp.ReceiverOptions{Credit: 10})
		for _, m := range s.receiveRich(r) {
			s.equal("a worker publishes before it settles", s.outcome(sender, durable("result")), "Accepted")
			must.Succeed(s, r.AcceptMessage(s.ctx, m))
		}
		s.firemq.ForceMemoryAlarm(s, false)
		s.equal("outcome", s.outcome(sender, durable("resumed")), "Accepted")
	})
}

// These scenarios cover behaviour that RabbitMQ lacks or in which it differs.
func TestExtensions(t *testing.T) {
	t.Parallel()
	startFireMQ(t, t.TempDir()).playAll(t, map[string]func(*scene){
		"settle second": func(s *scene) {
			queue, mode := s.queue(nil), amqp.ReceiverSettleModeSecond.Ptr()
			s.fill(queue, "x")
			r := s.receiver(queue, &amqp.ReceiverOptions{SettlementMode: mode})
			must.Succeed(s, r.ReleaseMessage(s.ctx, s.receive(r, "x")))
			s.accept(r, "x")
			must.Succeed(s, r.Close(s.ctx))
			s.awaitReady(queue, 0)
		},
		"transfers cross the detach of a deleted queue": func(s *scene) { // RabbitMQ ends the session
			queue := s.queue(nil)
			sender := s.sender("/queues/" + queue)
			must.Get(s.channel.QueueDelete(queue, false, false, false))(s)
			var err error
			s.eventually("the sender is detached", func() bool {
				err = sender.Send(s.ctx, durable("y"), nil)
				return err != nil
			})
			s.fails(err, amqp.ErrCondResourceDeleted)
			s.fill(s.queue(nil), "the session survives")
		},
		"draining a stream": func(s *scene) {
			stream, o := s.queue(streamQueue), fromOffset("first")
			s.fill(stream, "0", "1", "2")
			o.Credit = -1
			r := s.receiver(stream, o)
			must.Succeed(s, r.IssueCredit(10))
			s.accept(r, "0")
			must.Succeed(s, r.DrainCredit(s.ctx, nil))
			s.equal("received before the drain ended", string(r.Prefetched().GetData())+string(r.Prefetched().GetData()), "12")
		},
		"a responder checks that its requester is connected": func(s *scene) {
			r, management := must.Get(s.session.NewReceiver(s.ctx, "", dynamicSource("rabbitmq:volatile-queue")))(s), s.client(s.url).Management()
			queue := strings.TrimPrefix(r.Address(), "/queues/")
			s.equal("consumers", must.Get(management.QueueInfo(s.ctx, queue))(s).ConsumerCount(), uint32(1))
			must.Succeed(s, r.Close(s.ctx))
			s.equal("gone", errors.Is(second(management.QueueInfo(s.ctx, queue)), rmq.ErrDoesNotExist), true)
		},
		"delay": func(s *scene) {
			queue, late := s.queue(nil), durable("late")
			late.Annotations = amqp.Annotations{"x-delay": 300}
			start := time.Now()
			s.send("/queues/"+queue, late)
			s.equal("x-delay", s.accept(s.receiver(queue, nil), "late").Annotations["x-delay"], int32(-300))
			s.equal("delayed", time.Since(start) >= 250*time.Millisecond, true)
		},
		"message too large for the receiver": func(s *scene) {
			queue := s.queue(nil)
			s.fill(queue, strings.Repeat("x", 1000), "small")
			for _, mode := range []amqp.SenderSettleMode{amqp.SenderSettleModeSettled, amqp.SenderSettleModeUnsettled} {
				r := s.receiver(queue, &amqp.ReceiverOptions{MaxMessageSize: 500, Credit: 10, RequestedSenderSettleMode: &mode})
				s.fails(second(r.Receive(s.ctx, nil)), amqp.ErrCondMessageSizeExceeded)
				s.awaitReady(queue, 2)
			}
		},
		"acknowledgement timeout": func(s *scene) {
			queue := s.queue(amqp091.Table{"x-consumer-timeout": 1000})
			s.fill(queue, "x")
			r := s.receiver(queue, nil)
			s.receive(r, "x")
			s.fails(second(r.Receive(s.ctx, nil)), amqp.ErrCondPreconditionFailed)
			s.awaitReady(queue, 1)
		},
		"refused filters": func(s *scene) {
			attach := func(args amqp091.Table, f amqp.LinkFilter) error {
				return second(s.session.NewReceiver(s.ctx, "/queues/"+s.queue(args), &amqp.ReceiverOptions{Filters: []amqp.LinkFilter{f}}))
			}
			s.fails(attach(nil, amqp.NewSelectorFilter("a = 1")), amqp.ErrCondNotImplemented)
			s.fails(attach(nil, amqp.NewLinkFilter("sql-filter", 0x120, "a = 1")), amqp.ErrCondNotImplemented)
			s.fails(attach(streamQueue, amqp.NewLinkFilter("sql-filter", 0x120, "a =")), amqp.ErrCondInvalidField)
			s.fails(attach(streamQueue, fromOffset("soon").Filters[0]), amqp.ErrCondPreconditionFailed)
		},
		"annotating a 0-9-1 message": func(s *scene) {
			dead := s.queue(nil)
			queue := s.queue(deadLetterTo(dead, "classic"))
			s.publish091(queue, amqp091.Publishing{Body: []byte("x")})
			r := s.receiver(queue, nil)
			must.Succeed(s, r.ModifyMessage(s.ctx, s.receive(r, "x"), &amqp.ModifyMessageOptions{UndeliverableHere: true, Annotations: amqp.Annotations{"x-why": "bad"}}))
			s.equal("header", s.receive091(dead, nil).Headers["x-why"], "bad")
		},
		"metrics and messages in the API": func(s *scene) {
			queue := s.queue(nil)
			s.send("/queues/"+queue, sample.message())
			got := s.api.Call(s, "POST", "/api/queues/%2F/"+queue+"/get", `{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}`)
			s.equal(got, strings.Contains(got, `"app_id":"shop"`), true)
			s.eventually("the publish is counted", func() bool {
				_, value, found := strings.Cut(s.api.Call(s, "GET", "/metrics", ""), `rabbitmq_global_messages_received_total{protocol="amqp10"} `)
				return found && value[0] != '0'
			})
		},
	})
}

func TestAnonymousNeedsTheDefaultPassword(t *testing.T) {
	t.Parallel()
	startFireMQ(t, "").play(t, func(s *scene) {
		s.api.Call(s, "PUT", "/api/users/guest", `{"password": "changed", "tags": "administrator"}`)
		if second(amqp.Dial(s.ctx, s.urlAs(""), &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()})) == nil {
			s.Error("logged in anonymously")
		}
	})
}

func TestShutdownTellsClients(t *testing.T) {
	t.Parallel()
	startFireMQ(t, "").play(t, func(s *scene) {
		r := s.receiver(s.queue(nil), nil)
		s.firemq.Stop(s)
		closed, _ := errors.AsType[*amqp.ConnError](second(r.Receive(s.ctx, nil)))
		s.fails(closed.RemoteErr, amqp.ErrCondConnectionForced)
	})
}
