package quota

import "testing"

func TestAckRepaysRecentMessagesBeforeOlderDebt(t *testing.T) {
	var (
		space               Space
		all                 loans
		first, later, flood loan
	)
	space.full.Store(true)
	for _, l := range []*loan{&first, &later, &flood} {
		all.renew(l, &space)
		l.open.Store(true)
	}
	all.charge(&later, 1000)
	all.charge(&first, 50)
	all.charge(&later, 20)
	all.charge(&flood, 500)
	flood.open.Store(false)

	all.repay(80)
	if first.debt != 0 || later.debt != 990 || flood.debt != 500 {
		t.Errorf("the debts are %d, %d and %d; want 0, 990 and 500", first.debt, later.debt, flood.debt)
	}
}
