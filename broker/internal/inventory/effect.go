package inventory

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Effect is what an action does to one object.
type Effect struct {
	Object
	Deleted      bool // the object itself
	Lost         Inventory
	Uncounted    bool // further messages can be lost, whose number is unknown
	Uncertain    int  // the part of Lost that may reach a dead-letter queue instead
	DeadLettered int  // messages that leave the object and reach another queue
	AtRisk       int  // messages that can be lost later; a note says how
	Notes        []string
}

// Deletion returns the effect of deleting the object.
func (c Contents) Deletion() Effect { return Effect{Object: c.Object, Deleted: true, Lost: c.Messages} }

// Note adds a sentence to the description.
func (e *Effect) Note(format string, args ...any) {
	e.Notes = append(e.Notes, fmt.Sprintf(format, args...))
}

var subjects = map[Kind]string{
	Queue: "Queue", Stream: "Stream", Topic: "Topic", Exchange: "Exchange", VHost: "Vhost", MQTTTopics: "MQTT topic filter",
	FederationLink: "A federation link of exchange", Shovel: "Shovel",
}

// String describes the effect in complete sentences.
func (e Effect) String() string {
	text := fmt.Sprintf("%s '%s'", subjects[e.Kind], e.Name)
	if e.Kind != VHost {
		text += fmt.Sprintf(" in vhost '%s'", e.VHost)
	}
	lost := e.Lost.Total()
	switch {
	case e.Deleted && lost > 0:
		text += fmt.Sprintf(" is deleted with %s (%s).", Messages(lost), e.Lost)
	case e.Deleted:
		text += " is deleted."
	case lost > 0:
		text += fmt.Sprintf(" loses %s (%s).", Messages(lost), e.Lost)
	case e.Uncounted:
		text += " can lose an unknown number of messages."
	case e.AtRisk > 0:
		text += " loses no messages immediately."
	default:
		text += " loses no messages."
	}
	if e.Uncertain > 0 {
		text += fmt.Sprintf(" Up to %d of them may reach a dead-letter queue instead, whose own limits then apply.", e.Uncertain)
	}
	if e.DeadLettered > 0 {
		text += fmt.Sprintf(" It dead-letters %s.", Messages(e.DeadLettered))
	}
	return strings.Join(append([]string{text}, e.Notes...), " ")
}

// Messages returns "1 message" or "n messages".
func Messages(n int) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}

// MaxEffects bounds the size of a Report.
const MaxEffects = 1000

// Report collects the effects of one action. It keeps the most harmful ones, and counts all.
type Report struct {
	Lost, AtRisk int  // messages
	Uncounted    bool // of any effect

	count   int
	effects []Effect
}

// Add adds the effect on another object.
func (r *Report) Add(e Effect) {
	r.Lost += e.Lost.Total()
	r.AtRisk += e.AtRisk
	r.Uncounted = r.Uncounted || e.Uncounted
	r.count++
	r.effects = append(r.effects, e)
	if len(r.effects) == 2*MaxEffects {
		r.prune()
	}
}

// Effects returns the most harmful effect first.
func (r *Report) Effects() (effects []Effect, omitted int) {
	r.prune()
	return r.effects, r.count - len(r.effects)
}

func (r *Report) prune() {
	slices.SortStableFunc(r.effects, func(a, b Effect) int {
		return cmp.Or(b.Lost.Total()-a.Lost.Total(), b.AtRisk-a.AtRisk, b.DeadLettered-a.DeadLettered)
	})
	r.effects = r.effects[:min(len(r.effects), MaxEffects)]
}
