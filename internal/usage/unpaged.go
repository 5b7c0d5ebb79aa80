package usage

// Unpaged describes the memory of a vhost that cannot be paged.
type Unpaged struct {
	Transactions, Consumers, Groups Holding

	// Share is the bound on the Memory of each of the three, or 0; see quota.Owner.MemoryShare.
	Share int64
}

// Holding is one kind of such memory.
type Holding struct {
	Memory  int64 // estimated bytes of the whole vhost
	Largest Holder
}

// Holder is a connection, or a queue with groups.
type Holder struct {
	Name, User string // a queue has no User
	Amount     int64  // bytes of transactions, or the number of consumers or groups
}

// Consider makes a holder the largest, unless another has more.
func (h *Holding) Consider(holder Holder) {
	if holder.Amount > h.Largest.Amount {
		h.Largest = holder
	}
}
