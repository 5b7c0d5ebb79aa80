package mgmt

import (
	"strconv"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/httpd"
)

// putLimits changes nothing unless all fields are valid.
func putLimits(r *request, input input[ops.NodeLimits]) error {
	if err := r.thisNode(); err != nil {
		return err
	}
	if r.s.opt.Control == nil {
		return badRequest("the limits of this broker cannot be changed")
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	var changes []func() error // once all of them are known to be good
	for _, limit := range []struct {
		key      string
		size     ops.Raw[string]
		fraction ops.Raw[float64]
		set      func(string, float64) error
	}{
		{"memory", in.Memory, in.MemoryFraction, r.s.opt.Control.SetMemoryLimit},
		{"disk_free", in.DiskFree, in.DiskFreeFraction, r.s.opt.Control.SetDiskFreeLimit},
	} {
		var size string
		var fraction float64
		switch {
		case !limit.size.Present && !limit.fraction.Present:
			continue
		case limit.size.Present:
			size = limit.size.String()
			if size == "" {
				return badRequest(limit.key + ": not a size such as 1000000, 512MB or 2GiB")
			}
		default:
			f, err := strconv.ParseFloat(limit.fraction.String(), 64)
			if err != nil || !(f >= 0 && f <= 1000) {
				return badRequest(limit.key + "_fraction must be a non-negative number")
			}
			fraction = f
		}
		if err := r.s.opt.Control.CheckLimit(size, fraction); err != nil {
			return badRequest(limit.key + ": " + err.Error())
		}
		changes = append(changes, func() error { return limit.set(size, fraction) })
	}
	for which, on := range map[broker.Reason]*bool{broker.PauseMemory: in.MemoryAlarm, broker.PauseDisk: in.DiskAlarm} {
		if on != nil {
			changes = append(changes, func() error { r.s.opt.Control.ForceAlarm(which, *on); return nil })
		}
	}
	if changes == nil {
		return badRequest("[{key_missing,memory}]")
	}
	for _, change := range changes {
		if err := change(); err != nil {
			return badRequest(err.Error())
		}
	}
	return r.done(false)
}

func nodeActions(r *request, input input[ops.NodeAction]) error {
	if err := r.thisNode(); err != nil {
		return err
	}
	control := r.s.opt.Control
	if control == nil {
		return badRequest("this broker does not support control actions")
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	switch in.Action {
	case "suspend_listeners", "suspend":
		r.leaveTenure()
		control.Suspend(in.Action == "suspend")
	case "resume":
		if err := control.Resume(); err != nil {
			return badRequest(err.Error())
		}
	case "stop":
		return r.stop(control)
	default:
		return badRequest("Unknown action: " + in.Action)
	}
	return r.done(false)
}

// stop answers first: the end of the broker cuts connections off.
func (r *request) stop(control Control) error {
	stop, err := control.Stop()
	if err != nil {
		return badRequest(err.Error())
	}
	httpd.ConnOf(r.RequestCtx).AfterClose(stop)
	r.SetConnectionClose()
	return r.done(false)
}
