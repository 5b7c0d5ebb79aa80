package mgmt

import (
	"errors"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/vfs"
)

// The routes with which "firemq migrate" moves messages into this broker.

// passes is an optional part of Options.Shovels. server/internal/link implements and documents it.
type passes interface {
	StartPass(p broker.Parameter, queue string, r moves.Request, config *linkdef.Shovel) error
	Pass(vhost, name string) *moves.Pass
	StopPass(vhost, name string)
	DeletePass(vhost, name string) bool
}

// pass returns the key of the pass into the path's queue.
func (r *request) pass() (all passes, vhost, name string, err error) {
	all, ok := r.s.opt.Shovels.(passes)
	if !ok {
		return nil, "", "", missing(ops.PathNotFound)
	}
	return all, r.vars["vhost"], moves.ShovelName(r.vars["queue"]), nil
}

func getMove(r *request) error {
	all, vhost, name, err := r.pass()
	if err != nil {
		return err
	}
	status := moves.Status{Pass: all.Pass(vhost, name)} // first, so that the tally covers its messages
	if q, err := r.queueOf(); err == nil {
		status.Queue = new(q.Tally())
	}
	return r.ok(status)
}

func putMove(r *request, input input[moves.Request]) error {
	all, vhost, name, err := r.pass()
	if err != nil {
		return err
	}
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	body, err := input.unmarshal()
	if err != nil {
		return badRequestf("invalid pass: %s", err)
	}
	config, err := linkdef.ParseMove(vhost, q.Name(), body)
	if err != nil {
		return badRequestf("invalid pass: %s", err)
	}
	for _, uri := range config.URIs() {
		if err := r.checkLinkURI(uri); err != nil {
			return err
		}
	}
	p := broker.Parameter{VHost: q.VHost(), Component: linkdef.ComponentShovel, Name: name}
	if r.ownsLinks() {
		p.Owner = r.user.Name
	}
	err = all.StartPass(p, q.Name(), body, config)
	if errors.Is(err, linkdef.ErrMoving) {
		return failed(ops.MoveRunning, fasthttp.StatusConflict, "conflict", err.Error()).because(err.Error())
	}
	if err != nil {
		return badRequest(err.Error())
	}
	return r.done(true)
}

func stopMove(r *request) error {
	all, vhost, name, err := r.pass()
	if err != nil {
		return err
	}
	all.StopPass(vhost, name)
	return r.done(false)
}

func renewQueue(r *request) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	q.Renew()
	return r.done(false)
}

func checkMoves(r *request, input input[moves.Question]) error {
	body, err := input.unmarshal()
	if err != nil {
		return badRequestf("invalid arrivals: %s", err)
	}
	b := r.s.opt.Broker
	review := &broker.Review{DryRun: true}
	if body.Definitions != nil {
		if err := r.requireNoDeniedTopics("import definitions"); err != nil {
			return err
		}
		_, err := definitions.Import(b, body.Definitions, definitions.ImportOptions{Review: review})
		if !review.Stopped {
			return badRequestf("invalid definitions: %v", err)
		}
	}
	notOnVolume := r.s.storage().NotPersistent
	onTmpfs := vfs.IsVolatile(r.s.opt.Data)
	forecasts := []moves.Forecast{}
	for _, a := range body.Arrivals {
		args, err := jsonobject.Object{"arguments": a.Arguments}.Table("arguments")
		if err != nil || a.Messages < 0 || a.Bytes < moves.None {
			return badRequestf("the arrival for queue '%s' has invalid arguments or a negative count", a.Queue)
		}
		f := b.PreviewArrival(review, a, args)
		f.Storage.InMemory = r.s.opt.Data == ""
		f.Storage.NotOnVolume = notOnVolume
		f.Storage.OnTmpfs = onTmpfs
		forecasts = append(forecasts, f)
	}
	return r.ok(forecasts)
}
