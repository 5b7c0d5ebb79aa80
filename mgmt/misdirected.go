package mgmt

import (
	"slices"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/ops"
)

// isAddressee returns false if it has refused a request that is meant for another broker on this
// host. A tool that guesses the management port must not change whichever broker has that port.
func (s *Server) isAddressee(c *fasthttp.RequestCtx) bool {
	wanted := c.Request.Header.Peek(ops.AMQPPortHeader)
	if len(wanted) == 0 || s.opt.amqpPorts == nil || tunnelOf(c) != nil { // the entry node has checked it
		return true
	}
	port, err := strconv.Atoi(string(wanted))
	if err == nil && slices.Contains(s.opt.amqpPorts, port) {
		return true
	}
	c.Response.Header.Set(noSniff, "nosniff")
	r := &request{RequestCtx: c, s: s}
	r.fail(failed(ops.NodeNotFound, fasthttp.StatusMisdirectedRequest, "misdirected_request", "This broker has another AMQP port"))
	c.SetConnectionClose() // a body is not read
	return false
}
