package mgmt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"runtime"
	"runtime/pprof"
	"strconv"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/ops"
)

const maxProfileSeconds = 60

func putLogLevel(r *request, input input[ops.LogLevel]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	if r.s.opt.SetLogLevel == nil {
		return badRequest("the program that embeds this broker controls its log level")
	}
	if err := r.s.opt.SetLogLevel(in.Level); err != nil {
		return badRequest(err.Error())
	}
	return r.done(false)
}

// getProfile avoids net/http/pprof, which would register itself on an embedding program's mux.
func getProfile(r *request, input input[ops.ProfileQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	var out bytes.Buffer
	switch name := r.vars["profile"]; name {
	case "profile", "mutex", "block":
		seconds, err := strconv.Atoi(cmp.Or(in.Seconds.Text(), "10"))
		if err != nil || seconds < 1 || seconds > maxProfileSeconds {
			return badRequestf("seconds must be between 1 and %d", maxProfileSeconds)
		}
		ctx, cancel := context.WithTimeout(r.s.ctx, time.Duration(seconds)*time.Second)
		defer cancel()
		if err := recordProfile(ctx, name, &out); err != nil {
			return r.unavailable(err.Error())
		}
	case "heap", "allocs", "goroutine", "threadcreate":
		debug, err := strconv.Atoi(cmp.Or(in.Debug.Text(), "0"))
		if err != nil || debug < 0 || debug > 2 {
			return badRequest("debug must be 0, 1 or 2")
		}
		if err := pprof.Lookup(name).WriteTo(&out, debug); err != nil {
			return err
		}
	default:
		return notFound(ops.ProfileNotFound, "unknown profile; use profile, mutex, block, heap, allocs, goroutine or threadcreate")
	}
	if !r.room(out.Len()) {
		return r.busy()
	}
	r.SetContentType("application/octet-stream")
	r.Response.SetBodyRaw(out.Bytes())
	return nil
}

// recordingWaits is held during a mutex or block profile, whose sampling rates apply to the process.
var recordingWaits sync.Mutex

// recordProfile samples until ctx ends. The runtime cannot reset a mutex or block profile, so those
// include the earlier recordings.
func recordProfile(ctx context.Context, name string, out io.Writer) error {
	if name == "profile" {
		if pprof.StartCPUProfile(out) != nil {
			return errors.New("another CPU profile is running; retry later")
		}
		<-ctx.Done()
		pprof.StopCPUProfile()
		return nil
	}
	if !recordingWaits.TryLock() {
		return errors.New("another mutex or block profile is running; retry later")
	}
	defer recordingWaits.Unlock()
	if name == "mutex" {
		previous := runtime.SetMutexProfileFraction(1)
		defer runtime.SetMutexProfileFraction(previous)
	} else {
		runtime.SetBlockProfileRate(int(100 * time.Microsecond))
		defer runtime.SetBlockProfileRate(0)
	}
	<-ctx.Done()
	return pprof.Lookup(name).WriteTo(out, 0)
}
