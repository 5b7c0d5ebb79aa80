package inventory

import "testing"

func TestEveryStateHasItsOwnNames(t *testing.T) {
	var all Inventory
	for s := range states {
		all[s] = 1
		if names[s].key == "" || names[s].text == "" {
			t.Errorf("state %d has no name", s)
		}
	}
	if len(all.ByName()) != all.Total() {
		t.Errorf("two states share a name: %v", all.ByName())
	}
}

func TestReportKeepsTheLargestLosses(t *testing.T) {
	var r Report
	const objects = 5 * MaxEffects
	for i := range objects {
		r.Add(Effect{Lost: Inventory{Ready: i}})
	}
	effects, omitted := r.Effects()
	if r.Lost != objects*(objects-1)/2 || len(effects) != MaxEffects || omitted != objects-MaxEffects {
		t.Fatalf("%d lost, %d effects, %d omitted", r.Lost, len(effects), omitted)
	}
	if first := effects[0].Lost.Total(); first != objects-1 {
		t.Errorf("the first effect loses %d messages", first)
	}
}
