package quota

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

// publishSteadily publishes without a pause that would end a read-ahead, and too little to use up its memory.
func (r rig) publishSteadily(publish func() error) {
	pace := time.Tick(5 * time.Millisecond)
	go func() {
		for publish() == nil {
			<-pace
		}
	}()
	must.Eventually(r.t, "a backlog", func() bool { return r.usage().Messages > 20 })
}

func writeTo(socket net.Conn, b []byte) func() error {
	return func() error {
		_, err := socket.Write(b)
		return err
	}
}

func TestSteadyPublisherCannotProlongAReadAhead(t *testing.T) {
	for name, test := range map[string]func(r rig){
		"heartbeat": func(r rig) {
			socket := r.socket("stomp")
			must.Succeed(r.t, socket.SetReadDeadline(time.Now().Add(must.Timeout)))
			r.write(socket, []byte("CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\nheart-beat:0,1000\n\n\x00"))
			replies := bufio.NewReader(socket)
			must.Get(replies.ReadString(0))(r.t)
			r.publishSteadily(writeTo(socket, []byte("SEND\ndestination:/topic/q\n\n\x00")))
			must.Get(replies.Discard(5))(r.t)
		},
		"operator": func(r rig) {
			ch := r.channelOn(r.socket("amqp"))
			closed := ch.NotifyClose(make(chan *amqp.Error, 1))
			r.publishSteadily(func() error { return ch.Publish("", "q", false, false, amqp.Publishing{}) })
			r.API.Call(r.t, "DELETE", "/api/connections/username/guest", nil)
			if e := must.Receive(r.t, closed); e.Code != amqp.ConnectionForced {
				r.t.Errorf("the connection ended with %v", e)
			}
		},
		"takeover": func(r rig) {
			packets := lastPackets(0, 1, 1)
			r.publishSteadily(writeTo(r.connectMQTT("sensor"), packets[:len(packets)-2]))
			successor := r.connectMQTT("sensor")
			must.Succeed(r.t, successor.SetReadDeadline(time.Now().Add(must.Timeout)))
			must.Get(io.ReadFull(successor, make([]byte, 4)))(r.t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, 1)
			r.declare("q", nil)
			r.setLimit(quota.MaxRate, 50)
			test(r)
		})
	}
}

func TestReadAheadOfManyVHostsRaisesNoAlarm(t *testing.T) {
	const vhosts, perSecond = 20, 50
	r := start(t, 1, "--memory-limit", "128MiB")
	for i := range vhosts {
		vhost := fmt.Sprint("team", i)
		r.API.Call(t, "PUT", "/api/vhosts/"+vhost, "{}")
		r.API.Call(t, "PUT", "/api/vhost-limits/"+vhost+"/"+quota.MaxRate, map[string]int{"value": perSecond})
		config := amqp.Config{Vhost: vhost, Dial: func(string, string) (net.Conn, error) { return r.socket("amqp"), nil }}
		ch := must.Get(must.Get(amqp.DialConfig(r.AMQPURL, config))(t).Channel())(t)
		for _, queue := range []string{"commands", "q"} {
			must.Get(ch.QueueDeclare(queue, true, false, false, false, nil))(t)
		}
		must.Get(ch.Consume("commands", "", true, false, false, false, nil))(t)
		go func() {
			for body := make([]byte, 1000); ch.Publish("", "q", false, false, amqp.Publishing{Body: body}) == nil; {
			}
		}()
	}
	alarm := regexp.MustCompile(`.*memory alarm.*`)
	must.Eventually(t, "several seconds of publishing", func() bool {
		return alarm.MatchString(r.Output()) || r.lengthIn(fmt.Sprint("team", vhosts-1), "q") > 5*perSecond
	})
	if line := alarm.FindString(r.Output()); line != "" {
		t.Error(line)
	}
}

func TestFloodLeavesRoomToReadAhead(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.declare("flooded", nil)
	r.declare("idle", nil)
	r.setLimit(quota.MaxRate, 400)
	socket := r.socket("amqp")
	ch := r.channelOn(socket)
	must.Get(ch.Consume("idle", "", true, false, false, false, nil))(t)
	go func() {
		for body := make([]byte, 1000); ch.Publish("", "flooded", false, false, amqp.Publishing{Body: body}) == nil; {
		}
	}()
	must.Eventually(t, "a second of the flood", func() bool { return r.length("flooded") > 500 })
	count := r.publishAroundADelivery(3000)
	r.setLimit(quota.MaxRate, -1)
	socket.Close()
	r.awaitDrained()
	r.expectLength("q", count)
}

func TestStoppingFollowerLogsUnforwardedInput(t *testing.T) {
	r := start(t, 3)
	r.declare("q", nil)
	r.setLimit(quota.MaxRate, 5)
	r.hastyAMQP(r.socket("amqp"), "q", true).send(0, 200, 1000) // with confirms, the leader does not read ahead
	must.Eventually(t, "a wait", func() bool { return r.length("q") > 5 })
	r.Stop(t)
	if log := r.Output(); !strings.Contains(log, "cannot forward the last input") {
		t.Errorf("the log does not report the input:\n%s", log)
	}
}
