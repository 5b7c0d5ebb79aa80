package previous

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestPreviousPrograms(t *testing.T) {
	Compare(t, "programs", 75, func(sides Sides) Player {
		return func(seed uint64) *Difference {
			played, text := playBoth(t, sides, seed, generate(seed))
			if text == "" {
				return nil
			}
			return &Difference{
				Text:   text,
				Kind:   played[len(played)-1].kind,
				Shrink: func() string { return shrink(t, sides, seed, played, text) },
			}
		}
	})
}

// playBoth runs a program on two new brokers. It returns the steps up to the first difference,
// after which the states are no longer comparable, and that difference or "".
func playBoth(t *testing.T, sides Sides, seed uint64, program []step) (played []step, text string) {
	r, _ := selected(t)
	var players [2]*player
	for i, o := range sides {
		o.Data = t.TempDir()
		defer os.RemoveAll(o.Data)
		players[i] = &player{t: t, broker: brokertest.Start(t, o), keepsOversized: r.keepsOversized}
		defer players[i].broker.Stop(t)
	}
	var running string // remains set if a step ends the test
	defer func() {
		if running != "" {
			t.Logf("seed %d failed at: %s", seed, running)
		}
	}()
	for i, s := range program {
		running = s.text
		lines := diff(players[0].play(s), players[1].play(s))
		running = ""
		if lines != "" {
			return program[:i+1], "> " + s.text + lines
		}
		if players[0].awaitsRetry() {
			break
		}
	}
	return nil, ""
}

// shrink removes steps while the program still differs at the same last step.
func shrink(t *testing.T, sides Sides, seed uint64, program []step, text string) string {
	last := program[len(program)-1].text
	for size := len(program) / 2; size > 0; size /= 2 {
		for at := len(program) - 1 - size; at >= 0; at = min(at, len(program)-1) - size {
			played, got := playBoth(t, sides, seed, slices.Concat(program[:at], program[at+size:]))
			if got != "" && played[len(played)-1].text == last {
				program = played
				text = got
			}
		}
	}
	var lines strings.Builder
	for _, s := range program[:len(program)-1] {
		fmt.Fprintln(&lines, " ", s.text)
	}
	return lines.String() + text
}

// observations are the results of a step, with one element for each JSON value.
type observations []observation

type observation struct{ path, value string }

// volatile fields depend on the time or the process. Only their presence is compared.
// Sequence numbers skip when a timer retries a retained dead letter.
var volatile = []string{"age", "cursor", "selection", "sequence", "stored_at", "time"}

// add records a JSON document, or any other text as one value.
func (o *observations) add(path, text string) {
	var value any
	err := json.Unmarshal([]byte(text), &value)
	if err != nil {
		value = text
	}
	o.flatten(path, value)
}

func (o *observations) flatten(path string, value any) {
	switch v := value.(type) {
	case object:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			if slices.Contains(volatile, key) {
				v[key] = "present"
			}
			o.flatten(path+"."+key, v[key])
		}
	case []any:
		o.flatten(path+".length", len(v))
		for i, element := range v {
			o.flatten(fmt.Sprintf("%s[%d]", path, i), element)
		}
	default:
		*o = append(*o, observation{path, toJSON(v)})
	}
}

// maxChanges keeps a difference readable, because one lost message shifts all later ones.
const maxChanges = 6

// diff returns the first values that changed or disappeared. A new field is no difference.
func diff(before, after observations) string {
	values := map[string]string{}
	for _, o := range after {
		values[o.path] = o.value
	}
	var changes []string
	for _, o := range before {
		if values[o.path] != o.value && len(changes) < maxChanges {
			changes = append(changes, fmt.Sprintf("\n- %s = %s\n+ %[1]s = %[3]s", o.path, o.value, cmp.Or(values[o.path], "missing")))
		}
	}
	return strings.Join(changes, "")
}

func TestDiff(t *testing.T) {
	for text, want := range map[string]string{
		`{"age": 2, "list": [1], "new": 1}`: "",
		`{"age": 1, "list": ["1"]}`:         "\n- r.list[0] = 1\n+ r.list[0] = \"1\"",
		`{"age": 1, "list": [1, 2]}`:        "\n- r.list.length = 1\n+ r.list.length = 2",
		`{"list": [1]}`:                     "\n- r.age = \"present\"\n+ r.age = missing",
	} {
		var before, after observations
		before.add("r", `{"age": 1, "list": [1]}`)
		after.add("r", text)
		if got := diff(before, after); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
