package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/mgmt/api"
)

func getQueueInventory(r *request) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	return r.ok(contentsOf(q.Contents()))
}

func getExchangeInventory(r *request) error {
	c := r.s.opt.Broker.ExchangeContents(r.vars["vhost"], exchangeSegment(r.vars["exchange"]))
	_, err := r.exchangeOf()
	if err != nil && c.Messages.Total() == 0 { // a deleted exchange keeps its messages until they are due
		return err
	}
	return r.ok(contentsOf(c))
}

func getVHostInventory(r *request) error {
	name := r.vars["vhost"]
	vhost := api.Contents{Object: api.Object{Type: "vhost", VHost: name, Name: name}}
	var all broker.Inventory
	guard := r.guard(name)
	for c := range r.s.opt.Broker.VHostContents(name) {
		if c.Messages.Total() > 0 && guard.Check(acl.Describe, broker.ACLObject{Name: c.Name}) == nil {
			all.Add(c.Messages)
			vhost.Objects = append(vhost.Objects, contentsOf(c))
		}
	}
	vhost.Inventory = inventoryOf(all)
	return r.ok(vhost)
}

func contentsOf(c broker.Contents) api.Contents {
	return api.Contents{Object: objectOf(c.Object), Inventory: inventoryOf(c.Messages)}
}

func objectOf(o broker.Object) api.Object {
	return api.Object{Type: string(o.Kind), VHost: o.VHost, Name: o.Name}
}

func inventoryOf(inv broker.Inventory) api.Inventory {
	return api.Inventory{Total: inv.Total(), States: inv.ByName(), Summary: inv.String()}
}
