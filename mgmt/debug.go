package mgmt

import (
	"bytes"
	"cmp"
	"runtime/pprof"
	"strconv"
	"time"
)

const maxProfileSeconds = 60

func putLogLevel(r *request) error {
	body, err := r.body()
	if err != nil {
		return err
	}
	if r.s.opt.SetLogLevel == nil {
		return badRequest("the program that embeds this broker controls its log level")
	}
	level, _ := body["level"].(string)
	if err := r.s.opt.SetLogLevel(level); err != nil {
		return badRequest(err.Error())
	}
	return r.done(false)
}

// getProfile avoids net/http/pprof, which would register itself on an embedding program's mux.
func getProfile(r *request) error {
	var out bytes.Buffer
	switch name := r.vars["profile"]; name {
	case "profile":
		seconds, err := strconv.Atoi(cmp.Or(r.query("seconds"), "10"))
		if err != nil || seconds < 1 || seconds > maxProfileSeconds {
			return badRequestf("seconds must be between 1 and %d", maxProfileSeconds)
		}
		if pprof.StartCPUProfile(&out) != nil {
			return r.unavailable("another CPU profile is running; retry later")
		}
		select {
		case <-time.After(time.Duration(seconds) * time.Second):
		case <-r.s.ctx.Done():
		}
		pprof.StopCPUProfile()
	case "heap", "allocs", "goroutine", "threadcreate":
		debug, err := strconv.Atoi(cmp.Or(r.query("debug"), "0"))
		if err != nil || debug < 0 || debug > 2 {
			return badRequest("debug must be 0, 1 or 2")
		}
		if err := pprof.Lookup(name).WriteTo(&out, debug); err != nil {
			return err
		}
	default:
		return failed(404, "not_found", "unknown profile; use profile, heap, allocs, goroutine or threadcreate")
	}
	if !r.room(out.Len()) {
		return r.busy()
	}
	r.SetContentType("application/octet-stream")
	r.Response.SetBodyRaw(out.Bytes())
	return nil
}
