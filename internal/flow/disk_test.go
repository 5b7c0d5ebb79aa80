package flow

import "testing"

func TestDiskCreditCountsEachWriteUntilASampleSeesIt(t *testing.T) {
	c := NewDiskCredit(func() {})
	amount := func(n int64) func() int64 { return func() int64 { return n } }
	expect := func(step string, want int64) {
		t.Helper()
		if got := c.Available(); got != want {
			t.Fatalf("%s: %d available, want %d", step, got, want)
		}
	}
	c.Renew(amount(0), amount(1000))
	var a Allowance
	if !a.Reserve(c, 600) || a.Reserve(c, 401) {
		t.Fatal("the allowance does not end at the free space")
	}
	c.Renew(amount(0), amount(1000))
	expect("open reservation", 400)
	c.Renew(amount(0), func() int64 {
		a.Used = 500
		a.Settle(c)
		return 1000
	})
	expect("appended during the sample", 500)
	c.Renew(amount(500), amount(1000))
	expect("not written yet", 500)
	c.Renew(amount(0), amount(-10))
	if !c.Reserve(0, 0) || c.Reserve(1, 0) || !c.Reserve(10, 20) || c.Reserve(1, 20) {
		t.Error("the overdraft is not exact")
	}
}
