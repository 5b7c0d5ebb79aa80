package server

import (
	"net"

	"github.com/firemq/firemq/internal/adminsock"
	"github.com/firemq/firemq/mgmt"
)

// listenHTTP binds the management listener, the metrics listener and the admin socket.
func (s *Server) listenHTTP(o mgmt.Options) (err error) {
	o.MetricsPerObject, o.Node = s.opt.MetricsPerObject, s.nodeName()
	if !s.opt.Ephemeral {
		o.Backup = s.backup
	}
	if s.member != nil {
		o.Cluster = s.member
	}
	if addr, on := address(s.opt.Metrics); on {
		if o.Metrics, err = net.Listen("tcp", addr); err != nil {
			return bindError("metrics", "--metrics", addr, err)
		}
	}
	if s.opt.AdminSocket && !s.opt.Ephemeral && adminsock.Supported {
		// Not fatal: the disk may be full, or the file system may not support sockets.
		if o.Admin, err = adminsock.Listen(s.opt.Data); err != nil {
			s.log.Warn("cannot create admin socket; local commands need credentials", "error", err)
		}
	}
	addr, on := address(s.opt.HTTP)
	if !on {
		if o.Metrics == nil && o.Admin == nil && s.member == nil {
			return nil
		}
		addr = "off"
	}
	if s.http, err = mgmt.Listen(addr, o); err != nil {
		for _, l := range []net.Listener{o.Metrics, o.Admin} {
			if l != nil {
				l.Close()
			}
		}
		return bindError("HTTP", "--http", addr, err)
	}
	s.httpAddr = s.http.Addr()
	return nil
}
