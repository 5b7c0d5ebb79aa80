//go:build unix

package fixes_test

import (
	"strings"
	"testing"
)

func TestUndoCommandCanBePasted(t *testing.T) {
	r := &rig{T: t}
	r.startWithQueue(object{"x-queue-type": "quorum"})
	for _, action := range []string{`purge --vhost "$1" -- "$2"`, `delete-queue --vhost "$1" -- "$2"`, `delete-vhost -- "$1"`} {
		_, undo, _ := strings.Cut(r.shell("firemq ctl "+action+" 2>&1", vhost, name), "undo within 24h: ")
		r.contains(r.shell(undo), "1 message restored")
		r.awaitReady(name, 1)
	}
}
