//go:build linux

package qualify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

const (
	churnPrefix = "churn-"
	churnKept   = 10 // objects of a kind that exist at a time
)

// churn creates objects of one kind, and deletes the oldest. It repeats a request until the broker
// acknowledges it, so the fate of every object but one is known. One client uses it, and the audit
// reads it after that client has stopped.
type churn struct {
	list   string // API path of the kind
	create func(ctx context.Context, n *node, name string) error

	created int // the objects below this number were acknowledged
	deleted int // likewise
}

func churnName(number int) string { return fmt.Sprint(churnPrefix, number) }

// step is a client that makes one change.
func (h *churn) step(ctx context.Context, n *node) error {
	if h.created-h.deleted > churnKept {
		err := n.request("DELETE", h.list+"/"+churnName(h.deleted), nil)
		if err == nil {
			h.deleted++
		}
		return err
	}
	err := h.create(ctx, n, churnName(h.created))
	if err == nil {
		h.created++
	}
	return err
}

// existing returns the names of the objects that the broker has.
func (h *churn) existing(n *node) (names []string, err error) {
	var objects []struct{ Name string }
	err = n.api().TryGet(h.list, &objects)
	for _, object := range objects {
		if strings.HasPrefix(object.Name, churnPrefix) {
			names = append(names, object.Name)
		}
	}
	return names, err
}

// check compares the broker's objects with the acknowledged requests.
func (h *churn) check(n *node) error {
	names, err := h.existing(n)
	if err != nil {
		return err
	}
	if h.deleted == 0 {
		return fmt.Errorf("no service: no object of %s was deleted", h.list)
	}
	for number := range h.created {
		exists := slices.Contains(names, churnName(number))
		switch {
		case exists && number < h.deleted:
			err = errors.Join(err, fmt.Errorf("%s/%s exists after its deletion", h.list, churnName(number)))
		case !exists && number > h.deleted: // the deletion of h.deleted may be unacknowledged
			err = errors.Join(err, fmt.Errorf("loss: %s/%s is gone", h.list, churnName(number)))
		}
	}
	return err
}

// span returns the lowest and the highest number among the broker's objects.
func (h *churn) span(n *node) (first, last int) {
	n.c.await("the churn has deleted an object of "+h.list, func() error {
		names, err := h.existing(n)
		var numbers []int
		for _, name := range names {
			numbers = append(numbers, must.Get(strconv.Atoi(strings.TrimPrefix(name, churnPrefix)))(n.c))
		}
		if len(numbers) == 0 || slices.Min(numbers) == 0 {
			return errors.Join(err, fmt.Errorf("the objects are %v", names))
		}
		first, last = slices.Min(numbers), slices.Max(numbers)
		return nil
	})
	return first, last
}

// savepoint returns a function that checks a cluster that was restored to a later moment, and lets
// the stopped client continue from there.
func (h *churn) savepoint(c *campaign) (rewind func()) {
	savedFirst, savedLast := h.span(c.healthy())
	return func() {
		leader := c.healthy()
		first, last := h.span(leader)
		// At both times, one request may have been unacknowledged.
		if first < savedFirst-1 || last < savedLast-1 || first > h.deleted+1 || last-first+1 < churnKept {
			c.Fatalf("loss: the restored %s has the objects %d to %d, but had %d to %d before the point", h.list, first, last, savedFirst, savedLast)
		}
		h.deleted, h.created = first, last
		c.await("the restored objects have no gap", func() error { return h.check(leader) })
	}
}

// createQueue leaves a bound queue that collects messages until it is deleted. The connection is cut
// without a close, and leaves an exclusive queue with a consumer to be cleaned up.
func createQueue(ctx context.Context, n *node, name string) error {
	ch, err := openChannel(ctx, n.url("amqp", "amqp"))
	if err != nil {
		return err
	}
	types := []string{"classic", "quorum", "stream"}
	_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": types[int(name[len(name)-1])%len(types)]})
	if err != nil {
		return err
	}
	private, err := ch.QueueDeclare("", false, true, true, false, nil)
	if err != nil {
		return err
	}
	for _, queue := range []string{name, private.Name} {
		if err := ch.QueueBind(queue, "load.amqp-tx", loadExchange, false, nil); err != nil {
			return err
		}
	}
	_, err = ch.Consume(private.Name, "", false, false, false, false, nil)
	return err
}

// createUser also logs in with the new user.
func createUser(ctx context.Context, n *node, name string) error {
	err := n.request("PUT", "/api/users/"+name, map[string]string{"password": name, "tags": ""})
	if err != nil {
		return err
	}
	err = n.request("PUT", "/api/permissions/%2F/"+name, map[string]string{"configure": "", "write": "", "read": ".*"})
	if err != nil {
		return err
	}
	_, err = openChannel(ctx, "amqp://"+name+":"+name+"@"+n.Addr("amqp"))
	return err
}
