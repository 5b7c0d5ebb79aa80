package datadir

import "github.com/firemq/firemq/internal/private"

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type dirView struct{ It *Dir }

var _ has[Dir, dirView] = Dir{}.has

// InheritTrash turns the trash on only if it was on before.
func (v dirView) InheritTrash() { v.It.Trash = trashIfUsed }
