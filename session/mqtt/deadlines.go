package mqtt

import "github.com/tidwall/btree"

// deadlines orders topics or client IDs by a time in Unix ms, so that a sweep visits only what is
// due. The time 0 is no deadline. The zero value is empty.
type deadlines struct{ tree *btree.BTreeG[deadline] }

type deadline struct {
	at  int64
	key string
}

func (a deadline) before(b deadline) bool { return a.at < b.at || a.at == b.at && a.key < b.key }

func (d *deadlines) add(at int64, key string) {
	if at == 0 {
		return
	}
	if d.tree == nil {
		d.tree = btree.NewBTreeGOptions(deadline.before, btree.Options{NoLocks: true})
	}
	d.tree.Set(deadline{at, key})
}

func (d *deadlines) remove(at int64, key string) {
	if at != 0 && d.tree != nil {
		d.tree.Delete(deadline{at, key})
	}
}

// first returns the earliest deadline, or the zero value.
func (d *deadlines) first() (first deadline) {
	if d.tree != nil {
		first, _ = d.tree.Min()
	}
	return first
}

func (a deadline) due(now int64) bool { return a.at != 0 && a.at <= now }
