package migrate

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/mgmt/api"
)

// balance is the result for one queue or stream. Had is the sum of Arrived, Remaining, Explained and
// Missing.
type balance struct {
	api.Object
	Had       int  `json:"had"`
	Arrived   int  `json:"arrived"`
	Dropped   int  `json:"dropped"`   // by the destination
	Remaining *int `json:"remaining"` // nil: unknown
	Explained int  `json:"explained"` // by Notes
	Missing   int  `json:"missing"`

	Notes    []string `json:"notes,omitempty"`
	Problems []string `json:"problems,omitempty"` // each fails the migration
}

func (b *balance) note(format string, args ...any) {
	b.Notes = append(b.Notes, fmt.Sprintf(format, args...))
}

func (b *balance) fail(format string, args ...any) {
	b.Problems = append(b.Problems, fmt.Sprintf(format, args...))
}

// explain accounts for up to n of the missing messages.
func (b *balance) explain(n int, fate string) {
	n = min(n, b.Missing)
	if n > 0 {
		b.Missing -= n
		b.Explained += n
		b.note("%d messages %s", n, fate)
	}
}

// printBalances returns an error if any of them has a problem.
func (m *migration) printBalances(all []balance) error {
	if len(all) == 0 {
		return nil
	}
	err := m.printTable(all)
	failed := 0
	for _, b := range all {
		for _, text := range b.Notes {
			fmt.Fprintf(m.o.Err, "note: %s: %s\n", nameOf(b.Object), text)
		}
		for _, text := range b.Problems {
			fmt.Fprintf(m.o.Err, "%s: %s\n", nameOf(b.Object), console.Printable(text))
		}
		failed += min(len(b.Problems), 1)
	}
	if failed > 0 {
		return fmt.Errorf("the counts of %d queues or streams do not balance: examine the problems above, because another run counts anew", failed)
	}
	return err
}

func (m *migration) printTable(all []balance) error {
	if m.o.JSON {
		return json.NewEncoder(m.o.Out).Encode(map[string]any{"balance": all})
	}
	const columns = "%10v %10v %10v %10v %10v %10v"
	p := fmt.Appendf(nil, columns+"\n", "SOURCE HAD", "ARRIVED", "DROPPED", "REMAINING", "EXPLAINED", "MISSING")
	for _, b := range all {
		remaining := "?"
		if b.Remaining != nil {
			remaining = strconv.Itoa(*b.Remaining)
		}
		p = fmt.Appendf(p, columns+"  %s\n", b.Had, b.Arrived, b.Dropped, remaining, b.Explained, b.Missing, nameOf(b.Object))
	}
	_, err := m.o.Out.Write(p)
	return err
}
