package filter

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

var order = &amqp10.Message{
	Properties: amqp10.Append(nil, amqp10.Composite(amqp10.DescProperties, uint64(1<<63+1), []byte{1, 255}, nil, "order.created")),
	Application: amqp10.Append(nil, amqp10.Map{
		"n", int64(7), "price", 2.5, "paid", true, "note", "it's 100%", "two words]", "ü", "amp", "&x",
	}),
}

// verdict returns "true", "false" or "invalid".
func verdict(p Predicate, err error) string {
	switch {
	case err != nil:
		return "invalid"
	case p(order):
		return "true"
	}
	return "false"
}

var expressions = map[string][]string{
	"true": {
		"paid", "n = 7.0", "n <> 'text'", "1 + 2 * 3 = n", "(1 + 2) * 3 > n", "10 - 2 - 1 = n", "n / 2 = 3.5", "-n % 4 = -3",
		"price <= 0.25E1", "note = 'it''s 100%'", `note > "a"`, "note LIKE '%100!%' ESCAPE '!'", "[two words]]] LIKE '_'",
		"p.subject NOT LIKE 'order'", "properties.user_id = 0x01FF", "a.n IN (1, 3 + 4)", "n NOT IN (1)", "h.priority = 4",
		"missing IS NULL", "n IS NOT NULL", "n / 0 IS NULL", "missing OR TRUE", "NOT (missing AND FALSE)",
		"TRUE OR TRUE AND FALSE", "UTC() > 1700000000000", "9223372036854775807 + 1 > 0", "9007199254740993 > 9007199254740992",
	},
	"false": {
		"n", "NOT paid", "n > 'text'", "missing = missing", "NOT (missing = 1)", "missing NOT IN (1)", "n NOT LIKE '%'",
		"note LIKE 'it.s%'", "paid > FALSE", "missing AND TRUE",
	},
	"invalid": {
		"", "n =", "n = 1 1", "(n", "'open", "[open", "n NOT 1", "n IN ()", "n = NULL", "note LIKE n", "note LIKE 'a!' ESCAPE '!'",
		"p.unknown = 1", "footer.x = 1", "0x1 = n", "n; DROP", strings.Repeat("(", 201), "'" + strings.Repeat("x", 4096) + "'",
	},
}

func TestSQL(t *testing.T) {
	for want, sources := range expressions {
		for _, source := range sources {
			if got := verdict(SQL(source)); got != want {
				t.Errorf("%.60s: got %s, want %s", source, got, want)
			}
		}
	}
}

func TestPropertyFilters(t *testing.T) {
	for d, cases := range map[amqp10.Descriptor]map[string][]amqp10.Map{
		amqp10.DescPropertiesFilter: {
			"true":    {{"subject", "&p:order.", "message-id", uint64(1<<63 + 1)}, {"subject", "&s:created"}},
			"false":   {{"subject", "order"}, {"to", "&p:"}, {"message-id", uint64(1<<63 + 2)}},
			"invalid": {{}, {"unknown", "x"}, {"subject", "&x"}},
		},
		amqp10.DescApplicationPropertiesFilter: {
			"true":    {{"n", uint8(7), "paid", true}, {"n", nil}, {"amp", "&&x"}},
			"false":   {{"n", int64(7), "paid", false}, {"missing", nil}, {"n", "7"}},
			"invalid": {{"n", amqp10.List{}}},
		},
	} {
		for want, filters := range cases {
			for _, fields := range filters {
				if got := verdict(Compile(d, amqp10.Append(nil, fields))); got != want {
					t.Errorf("%v: got %s, want %s", fields, got, want)
				}
			}
		}
	}
}

func FuzzSQL(f *testing.F) {
	for _, sources := range expressions {
		for _, source := range sources {
			f.Add(source)
		}
	}
	f.Fuzz(func(t *testing.T, source string) {
		if verdict(SQL(source)) == "true" && verdict(SQL("NOT ("+source+")")) == "true" {
			t.Fatal("the expression and its negation both match")
		}
	})
}
