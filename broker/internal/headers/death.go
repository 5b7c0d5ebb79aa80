package headers

import (
	"slices"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// Death describes one dead-lettering of a message.
type Death struct {
	Reason, Queue, Exchange string
	Keys                    [][]byte // the routing keys it had, without those of BCC
	Seconds                 int64
}

// OwnDeaths returns how many leading x-death entries the broker has written since a client
// published the message. Only those are trusted to detect a cycle. A dead letter has no TTL, and
// any negative Expiration means none, so the number is stored there as -1 - n.
func OwnDeaths(a *message.Attributes) int { return int(max(-1-a.Expiration, 0)) }

// SetOwnDeaths stores the number that OwnDeaths returns.
func SetOwnDeaths(a *message.Attributes, n int) { a.Expiration = -1 - int64(n) }

type deathKey struct{ queue, reason string }

func deathKeyOf(entry table.Table) deathKey {
	name, _ := entry.Get("queue")
	reason, _ := entry.Get("reason")
	return deathKey{name.Str, reason.Str}
}

func deathCount(entry table.Table) int64 {
	v, _ := entry.Get("count")
	n, _ := v.AsInt()
	return max(n, 1)
}

// deathEntries returns a copy of the x-death header with one entry per queue and reason, each with
// a count. A publisher may have put anything there.
func deathEntries(headers table.Table) (entries []table.Value) {
	header, _ := headers.Get("x-death")
	index := make(map[deathKey]int)
	for _, e := range header.List {
		if e.Kind != table.Nested {
			continue
		}
		key, count := deathKeyOf(e.Table), deathCount(e.Table)
		i, duplicate := index[key]
		if duplicate {
			count += deathCount(entries[i].Table)
		} else {
			i = len(entries)
			index[key] = i
			entries = append(entries, table.TableValue(slices.Clone(e.Table)))
		}
		entries[i].Table.Set("count", table.IntValue(count))
	}
	return entries
}

// AddDeath records d in the headers. x-death lists the latest entry first; a repeated death
// increments the count of the existing entry. x-first-death-* never change and x-last-death-* always
// do. The expiration moves into the entry, so that the message does not expire again. own is the
// message's OwnDeaths, and the result is the trusted entries afterwards.
func AddDeath(p *table.Properties, d Death, own int) []table.Value {
	str := table.StringValue
	entries := deathEntries(p.Headers)
	hadDeaths := len(entries) > 0
	var entry table.Table
	i := slices.IndexFunc(entries, func(e table.Value) bool { return deathKeyOf(e.Table) == deathKey{d.Queue, d.Reason} })
	if i >= 0 {
		entry = entries[i].Table
		entry.Set("count", table.IntValue(deathCount(entry)+1))
		entries = slices.Delete(entries, i, i+1)
	}
	if i < 0 || i >= own {
		own++
	}
	if entry == nil {
		keys := make([]table.Value, len(d.Keys))
		for i, k := range d.Keys {
			keys[i] = str(string(k))
		}
		entry = make(table.Table, 0, 7)
		if p.Has&table.HasExpiration != 0 {
			entry = append(entry, table.Field{Name: "original-expiration", Value: str(p.Expiration)})
		}
		entry = append(entry,
			table.Field{Name: "count", Value: table.IntValue(1)},
			table.Field{Name: "reason", Value: str(d.Reason)},
			table.Field{Name: "queue", Value: str(d.Queue)},
			table.Field{Name: "time", Value: table.TimeValue(d.Seconds)},
			table.Field{Name: "exchange", Value: str(d.Exchange)},
			table.Field{Name: "routing-keys", Value: table.ArrayValue(keys...)},
		)
	}
	p.Has &^= table.HasExpiration
	p.Expiration = ""
	// A publisher may have set these headers itself: they count only where there was a death.
	_, known := p.Headers.Get("x-first-death-reason")
	known = known && hadDeaths
	h := make(table.Table, 0, len(p.Headers)+7)
	for _, f := range p.Headers {
		switch f.Name {
		case "x-death", "x-last-death-reason", "x-last-death-queue", "x-last-death-exchange":
			continue
		case "x-first-death-reason", "x-first-death-queue", "x-first-death-exchange":
			if !known {
				continue
			}
		}
		h = append(h, f)
	}
	add := func(name string, v table.Value) { h = append(h, table.Field{Name: name, Value: v}) }
	entries = slices.Insert(entries, 0, table.TableValue(entry))
	add("x-death", table.ArrayValue(entries...))
	if !known {
		add("x-first-death-reason", str(d.Reason))
		add("x-first-death-queue", str(d.Queue))
		add("x-first-death-exchange", str(d.Exchange))
	}
	add("x-last-death-reason", str(d.Reason))
	add("x-last-death-queue", str(d.Queue))
	add("x-last-death-exchange", str(d.Exchange))
	p.Headers = h
	p.Has |= table.HasHeaders
	return entries[:min(own, len(entries))]
}

// Cycle reports whether the message has already passed through the queue without being rejected
// since. Forwarding it there would loop forever.
func Cycle(deaths []table.Value, to string) bool {
	for _, e := range deaths {
		if reason, _ := e.Table.Get("reason"); reason.Str == "rejected" {
			return false
		}
		if name, _ := e.Table.Get("queue"); name.Str == to {
			return true
		}
	}
	return false
}

// DeathQueues returns the queues of the first own x-death entries, latest first; see OwnDeaths.
func DeathQueues(headers table.Table, own int) (queues []string) {
	header, _ := headers.Get("x-death")
	for _, e := range header.List[:min(own, len(header.List))] {
		queues = append(queues, deathKeyOf(e.Table).queue)
	}
	return queues
}
