package findings

import (
	"fmt"

	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/api"
)

// This file names the holders of the memory that cannot be paged. Each blame method returns sentences
// for a cause, and adds to fix.

// unpagedKind is one kind of that memory in a vhost.
type unpagedKind struct {
	noun, effect string
	memory       int64
	blame        func(*usage.VHost, *advice) string
}

func (d *doctor) unpagedKinds(v *usage.VHost) []unpagedKind {
	return []unpagedKind{
		{"open transactions", "the largest one is rolled back", v.Unpaged.Transactions.Memory, d.blameTransactions},
		{"message groups", "messages with a new key are refused", v.Unpaged.Groups.Memory, blameGroups},
		{"consumers", "new consumers are refused", v.Unpaged.Consumers.Memory, d.blameConsumers},
	}
}

// memoryShares reports the limited vhosts that have used most of a share of memory.
func (d *doctor) memoryShares() {
	for i := range d.account.VHosts {
		v := &d.account.VHosts[i]
		if v.Unpaged.Share == 0 || !d.visible[v.Name] {
			continue
		}
		for _, kind := range d.unpagedKinds(v) {
			if kind.memory >= warningLevel(v.Unpaged.Share) {
				d.memoryShare(v, kind)
			}
		}
	}
}

func (d *doctor) memoryShare(v *usage.VHost, kind unpagedKind) {
	var fix advice
	f := api.Finding{Kind: "vhost", Name: v.Name, Code: "vhost-near-limit"}
	f.Summary = fmt.Sprintf("The vhost's %s use %d percent of their share of memory, at which %s.",
		kind.noun, 100*kind.memory/v.Unpaged.Share, kind.effect)
	f.Cause = fmt.Sprintf("A vhost with max-bytes can use an eighth of limits.memory for them, which is %s.", sizeText(v.Unpaged.Share))
	f.Cause += kind.blame(v, &fix)
	fix.say("To enlarge the share, raise limits.memory.")
	f.Action = fix.format
	d.find(f, fix.args...)
}

// blameUnpaged covers the kinds that take more than threshold bytes.
func (d *doctor) blameUnpaged(v *usage.VHost, threshold int64, fix *advice) (cause string) {
	for _, kind := range d.unpagedKinds(v) {
		if kind.memory > threshold {
			cause += fmt.Sprintf(" Its %s take about %s.", kind.noun, sizeText(kind.memory)) + kind.blame(v, fix)
		}
	}
	return cause
}

func (d *doctor) blameTransactions(v *usage.VHost, fix *advice) string {
	h := v.Unpaged.Transactions.Largest
	fix.say("Make the clients commit or roll back their transactions.")
	return d.blameConnection(h, sizeText(h.Amount)+" in open transactions", fix)
}

func (d *doctor) blameConsumers(v *usage.VHost, fix *advice) string {
	h := v.Unpaged.Consumers.Largest
	fix.say("Make the clients cancel the consumers that they no longer use.")
	return d.blameConnection(h, count(int(h.Amount), "consumer", "consumers"), fix)
}

func (d *doctor) blameConnection(h usage.Holder, amount string, fix *advice) string {
	switch {
	case h.Amount == 0:
		return ""
	case !d.sees(h.User):
		return " A connection of another user has the most."
	}
	fix.say(`To close the connection that has the most, run "%s".`, closeConnection.of(h.Name))
	return fmt.Sprintf(" Connection '%s' of user '%s' has %s.", h.Name, h.User, amount)
}

func blameGroups(v *usage.VHost, fix *advice) string {
	h := v.Unpaged.Groups.Largest
	fix.say("Start or add consumers, or use fewer distinct keys.")
	return fmt.Sprintf(" Queue '%s' has the most, %s.", h.Name, count(int(h.Amount), "group", "groups"))
}
