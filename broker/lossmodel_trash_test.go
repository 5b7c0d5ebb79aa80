package broker

import (
	"maps"
	"slices"
	"strings"
)

// checkTrash requires each confirmed message to be in one place: acknowledged, in a queue or in the trash.
func (m *lossModel) checkTrash() {
	found := slices.Collect(maps.Keys(m.messages))
	for _, name := range modelQueues {
		found = append(found, m.trashedBodies(TrashFilter{Name: name})...)
	}
	m.requireUnprocessed(found)
}

func (m *lossModel) requireUnprocessed(found []string) {
	want := slices.Sorted(maps.Keys(m.unprocessed))
	slices.Sort(found)
	m.require(slices.Equal(found, want), "the broker has\n%v, want\n%v", found, want)
}

// checkRestore passes all timers and crashes. A restore must then return each removed message once.
func (m *lossModel) checkRestore() {
	m.passTimers()
	m.crash()
	m.passTimers()
	m.classic("restored")
	for _, name := range slices.Concat(modelQueues, modelQueues) {
		_, e := m.DeleteQueue(name, false, false)
		m.ok(e)
		m.end()
		m.restoreMessages(TrashFilter{Name: name}, Transfer{To: "restored"})
	}
	m.crash()
	m.passTimers() // a message keeps its due time, and its own TTL can remove it again
	taken := strings.Fields(strings.ReplaceAll(m.takeAll("restored"), "*", ""))
	// The model does not track transient messages, which have no body. A quorum queue stores them too.
	trashed := slices.DeleteFunc(m.trashedBodies(TrashFilter{Name: "restored"}), func(body string) bool { return body == "" })
	m.requireUnprocessed(append(taken, trashed...))
}
