package ports

import (
	"fmt"
	"net"
	"os/exec"
	"sync"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestAPortIsFreeWhileProcessesStart(t *testing.T) {
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(func() {
		for range 100 {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
			}
		}
	})
	for range 2000 {
		list, release, err := Reserve(1)
		must.Succeed(t, err)
		syscall.ForkLock.RLock() // no child may inherit the test's own listener
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", list[0]))
		if err == nil {
			l.Close()
		}
		syscall.ForkLock.RUnlock()
		release()
		must.Succeed(t, err)
	}
}
