// Package private lets FireMQ's packages use operations of a public type without adding to its API.
//
// The type names a view, which is an unexported type with exported methods:
//
//	type has[T any, V private.View[T]] = private.Has[T, V] // keeps the embedded name unexported
//
//	type Trash struct {
//		has[Trash, trashView]
//	}
//
//	type trashView struct{ It *Trash }
//
//	var _ has[Trash, trashView] = Trash{}.has // staticcheck would report both as unused
//
//	func (v trashView) Knows(id uint64) bool { return v.It.knows(id) }
//
// Another package then calls private.Of(trash).Knows(id). The compiler checks and inlines that call.
// Other modules cannot import this package, so they cannot reach the view.
package private

// View is a struct whose only field points to the public value.
type View[T any] interface{ ~struct{ It *T } }

// Has connects T with its view. It takes no memory, unless it is the last field of T.
type Has[T any, V View[T]] struct{}

func (Has[T, V]) view(it *T) V { return V{it} }

func (Has[T, V]) dynamicView(it any) any {
	if it, ok := it.(*T); ok {
		return V{it}
	}
	return nil
}

// Of returns the view of a value. For an embedded T, pass the address of that field.
func Of[T any, V View[T], P interface {
	*T
	view(*T) V
}](it P) V {
	return V{it}
}

// As is a type assertion on the view of a value, for a caller that cannot import the value's type.
func As[I any](it any) (view I, ok bool) {
	if holder, found := it.(interface{ dynamicView(any) any }); found {
		view, ok = holder.dynamicView(it).(I)
	}
	return view, ok
}
