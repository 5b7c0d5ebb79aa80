package broker

import (
	"maps"
	"slices"
	"strings"
)

// checkTrash requires each confirmed message to be in one place: acknowledged, in a queue or in the trash.
func (m *lossModel) checkTrash() {
	m.requireAll(slices.AppendSeq(m.surveyTrash(), maps.Keys(m.messages)))
}

func (m *lossModel) surveyTrash() (bodies []string) {
	for _, name := range m.queues {
		bodies = append(bodies, m.trashedBodies(TrashFilter{Name: name})...)
	}
	return bodies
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
	m.requireAll(append(taken, m.trashedBodies(TrashFilter{Name: "restored"})...))
}
