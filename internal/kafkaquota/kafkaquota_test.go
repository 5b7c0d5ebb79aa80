package kafkaquota

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/seeded"
)

const start = int64(time.Hour)

// levels has Kafka's precedence for the user U and the client ID C, and the names whose clients share.
var levels = []struct{ entity, group string }{
	{"user=U,client-id=C", "U C"}, {"user=U,client-id=<default>", "U C"}, {"user=U", "U"},
	{"user=<default>,client-id=C", "U C"}, {"user=<default>,client-id=<default>", "U C"}, {"user=<default>", "U"},
	{"client-id=C", "C"}, {"client-id=<default>", "C"},
}

func TestPrecedenceAndSharing(t *testing.T) {
	seeded.Each(t, 10, 200, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		clients := [][2]string{{"a", "a"}, {"a", "b"}, {"b", "a"}, {"b", "b"}, {"ab", "a"}, {"a", "ba"}}
		fill := func(text string, c [2]string) string {
			return strings.ReplaceAll(strings.ReplaceAll(text, "U", c[0]), "C", c[1])
		}
		var table Table
		model := map[string]Values{}
		for step := range 60 {
			name := fill(levels[random.IntN(len(levels))].entity, clients[random.IntN(len(clients))])
			model[name] = Values{float64(random.IntN(3) / 2 * (step + 1)), float64(random.IntN(3) / 2 * (step + 100))}
			table.Set(Quota{must.Get(ParseEntity(name))(t), model[name]})

			groups := map[*quota.Rate]string{nil: ""}
			rates := map[string]*quota.Rate{"": nil}
			for i := range 2 * len(clients) {
				d, c := Direction(i%2), clients[i/2]
				want, group := 0.0, ""
				for _, level := range levels {
					want = model[fill(level.entity, c)][d]
					if want > 0 {
						group = fmt.Sprint(d, level.entity, fill(level.group, c))
						break
					}
				}
				rate := table.rate(d, c[0], c[1], start)
				if _, known := groups[rate]; !known && rates[group] == nil {
					groups[rate] = group
					rates[group] = rate
				}
				if groups[rate] != group || rate != nil && rate.PerSecond() != want {
					t.Fatalf("%s of %v: got %v of %q, want %v of %q, with %v", Keys[d], c, rate, groups[rate], want, group, model)
				}
			}
		}
	})
}

func TestClientIDsAreBoundedAndKeepTheirDebts(t *testing.T) {
	var table Table
	q := must.Get(Parse("client-id=<default>", `{"producer_byte_rate": 1000}`))(t)
	table.Set(q)
	send := func(id any, bytes int, at time.Duration) time.Duration {
		c, now := table.NewClient(Produce, "u"), start+int64(at)
		defer c.Close(now)
		c.SetClientID(fmt.Sprint(id))
		c.Delay(now)
		return c.Take(bytes, now)
	}
	send("debtor", 61_000, 0)
	for id := range maxRates {
		send(id, 1000, 0)
	}
	rates := table.rules[q.Entity][Produce].rates
	if delay := send("further", 1000, 0); delay != time.Second || len(rates) != maxRates {
		t.Errorf("the second ID beyond the bound waits %v, with %d rates", delay, len(rates))
	}
	if delay := send("later", 1000, 10*time.Second); delay != 0 || len(rates) != 2 {
		t.Errorf("an ID after the others have become idle waits %v, with %d rates", delay, len(rates))
	}
	q.Values[Fetch] = 1
	table.Set(q)
	if delay := send("debtor", 0, 10*time.Second); delay != 50*time.Second {
		t.Errorf("the debt is %v, want 50s", delay)
	}
}

const valid = `{"consumer_byte_rate": 1e3}`

var parameters = []struct{ name, value, want string }{
	{"user=CN=a%2CO=b,client-id=%3Cdefault>", valid, "<nil>"},
	{"", valid, "is empty"},
	{"user=", valid, "the name must be"},
	{"user=%61", valid, "the name must be"},
	{"ip=<default>", valid, "the name must be"},
	{"client-id=a,user=b", valid, "the name must be"},
	{"user=\xff", valid, "UTF-8"},
	{"user=" + strings.Repeat("a", 251), valid, "shorter names"},
	{"user=a", `{}`, "must be an object"},
	{"user=a", `{"producer_byte_rate": "1"}`, "must be an object"},
	{"user=a", `{"producer_byte_rate": null}`, "whole number"},
	{"user=a", `{"producer_byte_rate": 1.5}`, "whole number"},
	{"user=a", `{"producer_byte_rate": 1e19}`, "whole number"},
	{"user=a", `{"request_percentage": 1}`, "does not support"},
}

func TestParse(t *testing.T) {
	for _, p := range parameters {
		if _, err := Parse(p.name, p.value); !strings.Contains(fmt.Sprint(err), p.want) {
			t.Errorf("%q %s: got %v, want %q", p.name, p.value, err, p.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, p := range parameters {
		f.Add(p.name, p.value)
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		q, err := Parse(name, value)
		if err != nil { // any valid client ID must survive too
			q = Quota{Entity{1: {true, name}}, Values{1}}
		}
		if again, err := Parse(q.Entity.String(), q.Values.String()); q.Entity.Check() == nil && again != q {
			t.Errorf("%v became %v: %v", q, again, err)
		}
	})
}
