package server

// openSecurity prepares authentication. Its state outlives the brokers of a cluster node.
func (s *Server) openSecurity() error {
	if err := s.opt.checkSecurity(); err != nil {
		return err
	}
	if err := s.openClientCAs(); err != nil {
		return err
	}
	s.login.CertificateUsers = s.opt.certificateUsers
	if err := s.openOAuth(); err != nil {
		return err
	}
	return s.openBackends()
}
