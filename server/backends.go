package server

// openBackends prepares the authentication backends.
func (s *Server) openBackends() error {
	s.login.Mechanisms = s.opt.AuthMechanisms
	s.login.NoStoredUsers = !s.opt.usesBackend("internal")
	return nil
}

// closeBackends closes the connections to the authentication backends.
func (s *Server) closeBackends() {}
