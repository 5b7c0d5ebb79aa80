package points

import (
	"sync"
	"sync/atomic"
)

// The goroutines of each task. Each makes one request at a time.
const (
	uploadWorkers   = 6
	cleanupWorkers  = 3
	downloadWorkers = 20 // more than the client's connections, which stay busy while some workers fsync
)

// MaxOpenFiles bounds the descriptors of a Writer: a socket and a file for each worker, and the files
// that two captures keep open.
const MaxOpenFiles = 2*(uploadWorkers+cleanupWorkers) + 12

// inParallel calls do for the indexes below n, starting in order. After an error it starts no further
// call, lets the running ones finish, and returns the first error.
func inParallel(workers, n int, do func(i int) error) error {
	var next atomic.Int64
	var first atomic.Pointer[error]
	var running sync.WaitGroup
	for range min(workers, n) {
		running.Go(func() {
			for first.Load() == nil {
				i := int(next.Add(1) - 1)
				if i >= n {
					return
				}
				if err := do(i); err != nil {
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	running.Wait()
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}
