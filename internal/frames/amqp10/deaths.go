package amqp10

import (
	"math"
	"strconv"

	"github.com/firemq/firemq/frames/table"
)

// deathHeader turns the converted value of x-opt-deaths into that of x-death, in place.
func deathHeader(deaths table.Value) table.Value {
	for i := range deaths.List {
		entry := &deaths.List[i].Table
		entry.Delete("last-time")
		for j := range *entry {
			switch f := &(*entry)[j]; f.Name {
			case "first-time":
				f.Name = "time"
			case "ttl":
				*f = table.Field{Name: "original-expiration", Value: table.StringValue(f.Value.String())}
			}
		}
	}
	return deaths
}

// appendDeaths writes the entries of x-death as the annotation x-opt-deaths. x-death has only the
// second of the first death. Exact times come from the previous annotation, if there is one, and
// from now, which is the time of the first entry's latest death or 0.
func appendDeaths(dst []byte, entries []table.Value, previous Value, now int64) []byte {
	known := make(map[[2]string]Entries)
	for e := range previous.Elements() {
		queue, _ := e.Entries().Get("queue").Text()
		reason, _ := e.Entries().Get("reason").Text()
		known[[2]string{queue, reason}] = e.Entries()
	}
	var deaths Array
	for i, entry := range entries {
		get := func(name string) table.Value {
			v, _ := entry.Table.Get(name)
			return v
		}
		queue, reason := validText(get("queue").Str), validText(get("reason").Str)
		first := milliseconds(get("time").Num)
		last := first
		old, repeated := known[[2]string{queue, reason}]
		if repeated {
			first, _ = old.Get("first-time").Int()
			last, _ = old.Get("last-time").Int()
		}
		if i == 0 && now != 0 {
			if last = now; !repeated {
				first = now
			}
		}
		var keys Array
		for _, key := range get("routing-keys").List {
			keys = append(keys, validText(key.Str))
		}
		death := Map{
			Symbol("queue"), queue, Symbol("reason"), Symbol(reason), Symbol("count"), get("count").Num,
			Symbol("first-time"), Timestamp(first), Symbol("last-time"), Timestamp(last),
			Symbol("exchange"), validText(get("exchange").Str), Symbol("routing-keys"), keys,
		}
		if ttl, err := strconv.ParseUint(get("original-expiration").Str, 10, 64); err == nil {
			death = append(death, Symbol("ttl"), uint32(min(ttl, math.MaxUint32)))
		}
		deaths = append(deaths, death)
	}
	return Append(appendSymbol(dst, annotationDeaths), deaths)
}
