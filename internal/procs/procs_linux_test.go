package procs

import (
	"os"
	"runtime"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func TestExplicitGOMAXPROCSIsKept(t *testing.T) {
	t.Setenv("GOMAXPROCS", "1")
	before := runtime.GOMAXPROCS(0)
	defer Reserve()()
	if Reserved() || runtime.GOMAXPROCS(0) != before || Cores() != before {
		t.Errorf("GOMAXPROCS went from %d to %d", before, runtime.GOMAXPROCS(0))
	}
}

func TestReservationFollowsTheCPULimit(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	before := runtime.GOMAXPROCS(0)
	release := reserve(time.Millisecond, 0)
	expect := func(cores int) {
		t.Helper()
		poll := time.NewTicker(time.Millisecond)
		defer poll.Stop()
		for until := time.Now().Add(20 * time.Second); Cores() != cores || runtime.GOMAXPROCS(0) != cores+Workers()+spare; <-poll.C {
			if time.Now().After(until) {
				t.Fatalf("%d cores and %d Ps, want %d cores", Cores(), runtime.GOMAXPROCS(0), cores)
			}
		}
	}
	expect(before)
	var all, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		t.Fatal(err)
	}
	for cpu := 0; one.Count() == 0; cpu++ {
		if all.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	pin(t, &one)
	expect(1)
	pin(t, &all)
	expect(before)
	release()
	if Reserved() || runtime.GOMAXPROCS(0) != before {
		t.Errorf("GOMAXPROCS is %d after the release, want %d", runtime.GOMAXPROCS(0), before)
	}
}

// pin sets the affinity of every thread. The second pass covers threads started during the first.
func pin(t *testing.T, set *unix.CPUSet) {
	for range 2 {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			t.Fatal(err)
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			unix.SchedSetaffinity(id, set) // fails if the thread has exited
		}
	}
}

func TestEventLosesNoSignal(t *testing.T) {
	exchange := func(t *testing.T) {
		ping, pong := NewEvent(), NewEvent()
		const rounds = 10_000
		count := 0
		go func() {
			for range rounds {
				ping.Wait()
				count++
				pong.Signal()
			}
		}()
		for i := range rounds {
			ping.Signal()
			pong.Wait()
			if count != i+1 {
				t.Fatalf("round %d: woken after %d", i, count)
			}
		}
	}
	t.Run("channel", exchange)
	defer reserve(time.Hour, 0)()
	t.Run("futex", exchange)
}
