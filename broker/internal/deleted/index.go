package deleted

// nameIndex finds objects by name. Unlike in a trash.Index, a removal takes constant time, because
// thousands of deleted vhosts can have the same name, or a deleted queue of the same name.
type nameIndex map[string][]*object

func (x nameIndex) add(o *object) {
	o.slot = len(x[o.Name])
	x[o.Name] = append(x[o.Name], o)
}

func (x nameIndex) remove(o *object) {
	list := x[o.Name]
	last := len(list) - 1
	if last == 0 {
		delete(x, o.Name)
		return
	}
	list[last].slot = o.slot
	list[o.slot] = list[last]
	list[last] = nil
	x[o.Name] = list[:last]
}

// withinIndex finds objects by Deleted.Within, so that erasing a vhost visits no other objects.
type withinIndex map[uint64]map[*object]struct{}

// move sets o.Within.
func (x withinIndex) move(o *object, vhost uint64) {
	delete(x[o.Within], o)
	if len(x[o.Within]) == 0 {
		delete(x, o.Within)
	}
	o.Within = vhost
	if vhost == 0 {
		return
	}
	if x[vhost] == nil {
		x[vhost] = map[*object]struct{}{}
	}
	x[vhost][o] = struct{}{}
}
