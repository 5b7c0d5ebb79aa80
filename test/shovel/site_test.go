package shovel_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

// site is a vhost that takes part in a federation. Its node's AMQP URL names the vhost.
type site struct {
	node
	vhost string
	ch    *amqp.Channel
}

var sites atomic.Int64

// newSite creates a vhost with the topic exchange x.
func newSite(n node) *site {
	s := &site{node: n, vhost: fmt.Sprint("v", sites.Add(1))}
	s.call("PUT", "/api/vhosts/"+s.vhost, object{})
	s.call("PUT", s.path("permissions", "guest"), object{"configure": ".*", "write": ".*", "read": ".*"})
	s.amqp += "/" + s.vhost
	s.ch = s.channel()
	must.Succeed(n.t, s.ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	must.Succeed(n.t, s.ch.Confirm(false))
	return s
}

func (s *site) path(resource, name string) string {
	return "/api/" + resource + "/" + s.vhost + "/" + url.PathEscape(name)
}

func (s *site) setUpstream(name string, uri any, more object) {
	value := object{"uri": uri, "reconnect-delay": 1}
	maps.Copy(value, more)
	s.call("PUT", s.path("parameters/federation-upstream", name), object{"value": value})
}

// federate applies a policy to the exchange x and the queue q.
func (s *site) federate(applyTo, key, value string) {
	s.call("PUT", s.path("policies", "federate"), object{"pattern": "^(x|q)$", "apply-to": applyTo, "definition": object{key: value}})
}

// follow makes upstream the only upstream of s, and waits for the link.
func (s *site) follow(upstream *site, applyTo string, more object) {
	s.t.Helper()
	s.setUpstream("up", upstream.amqp, more)
	s.federate(applyTo, "federation-upstream", "up")
	s.awaitRunning(1)
}

func (s *site) awaitLinks(what string, ok func([]api.FederationLink) bool) (links []api.FederationLink) {
	s.t.Helper()
	defer func() {
		if s.t.Failed() {
			s.t.Logf("links: %+v", links)
		}
	}()
	must.Eventually(s.t, what, func() bool {
		_, text := s.api.Request("GET", "/api/federation-links", nil)
		links = nil
		err := json.Unmarshal([]byte(text), &links)
		if _, mismatch := errors.AsType[*json.UnmarshalTypeError](err); mismatch && text[0] == '[' {
			err = nil // RabbitMQ has other types in local_channel, and the remaining fields are decoded
		}
		links = slices.DeleteFunc(links, func(l api.FederationLink) bool { return l.VHost != s.vhost })
		return err == nil && ok(links)
	})
	return links
}

func (s *site) awaitRunning(count int) []api.FederationLink {
	s.t.Helper()
	return s.awaitLinks("running links", func(links []api.FederationLink) bool {
		return len(links) == count && !slices.ContainsFunc(links, func(l api.FederationLink) bool { return l.Status != "running" || l.Error != "" })
	})
}

func (s *site) awaitError(part string) {
	s.t.Helper()
	s.awaitLinks(part, func(links []api.FederationLink) bool {
		return len(links) == 1 && strings.Contains(links[0].Error, part)
	})
}

// subscribe binds the queue "in" to x.
func (s *site) subscribe(key string) {
	must.Get(s.ch.QueueDeclare("in", true, false, false, false, nil))(s.t)
	must.Succeed(s.t, s.ch.QueueBind("in", key, "x", false, nil))
}

type remoteBinding struct {
	Key         string `json:"routing_key"`
	Destination string
	Arguments   object
}

// awaitBindings waits until the links of other sites have exactly these keys bound to x.
func (s *site) awaitBindings(keys ...string) (all []remoteBinding) {
	s.t.Helper()
	must.Eventually(s.t, fmt.Sprintf("the bindings %q in %s", keys, s.vhost), func() bool {
		_, text := s.api.Request("GET", s.path("exchanges", "x")+"/bindings/source", nil)
		all = nil
		json.Unmarshal([]byte(text), &all)
		all = slices.DeleteFunc(all, func(b remoteBinding) bool { return !strings.HasPrefix(b.Destination, "federation: ") })
		var found []string
		for _, b := range all {
			found = append(found, b.Key)
		}
		slices.Sort(found)
		return slices.Equal(found, keys)
	})
	return all
}

type linkQueue struct {
	Name      string
	Arguments object
}

// awaitLinkQueues waits for the number of queues that links have in this vhost.
func (s *site) awaitLinkQueues(count int) (all []linkQueue) {
	s.t.Helper()
	must.Eventually(s.t, fmt.Sprint(count, " link queues"), func() bool {
		_, text := s.api.Request("GET", "/api/queues/"+s.vhost, nil)
		all = nil
		err := json.Unmarshal([]byte(text), &all)
		all = slices.DeleteFunc(all, func(q linkQueue) bool { return !strings.HasPrefix(q.Name, "federation: ") })
		return err == nil && len(all) == count
	})
	return all
}

func (s *site) send(exchange, key string, m amqp.Publishing) {
	s.t.Helper()
	m.DeliveryMode = amqp.Persistent
	if !must.Get(s.ch.PublishWithDeferredConfirm(exchange, key, false, false, m))(s.t).Wait() {
		s.t.Fatal("a publish was refused")
	}
}

// publish sends each key to x as the body of a message.
func (s *site) publish(keys ...string) {
	for _, key := range keys {
		s.send("x", key, amqp.Publishing{Body: []byte(key)})
	}
}

// expect takes the next messages of the queue "in" and compares their bodies. It returns the last.
func (s *site) expect(bodies ...string) (d amqp.Delivery) {
	s.t.Helper()
	for _, want := range bodies {
		must.Eventually(s.t, want+" in "+s.vhost, func() (found bool) {
			d, found, _ = s.ch.Get("in", true)
			return found
		})
		equal(s.t, "the next message in "+s.vhost, string(d.Body), want)
	}
	return d
}

func (s *site) next(deliveries <-chan amqp.Delivery) amqp.Delivery {
	s.t.Helper()
	select {
	case d := <-deliveries:
		return d
	case <-time.After(timeout):
		s.t.Fatal("no delivery in", s.vhost)
		return amqp.Delivery{}
	}
}

func (s *site) awaitConsumers(queue string, count int) {
	s.t.Helper()
	must.Eventually(s.t, fmt.Sprint(count, " consumers of ", queue), func() bool {
		return must.Get(s.ch.QueueDeclarePassive(queue, false, false, false, false, nil))(s.t).Consumers == count
	})
}

// hopsOf returns the tables of a message's x-received-from header.
func hopsOf(d amqp.Delivery) (hops []amqp.Table) {
	list, _ := d.Headers["x-received-from"].([]any)
	for _, hop := range list {
		hops = append(hops, hop.(amqp.Table))
	}
	return hops
}

func withoutCredentials(uri string) string { return strings.Replace(uri, "guest:guest@", "", 1) }
