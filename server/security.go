package server

import (
	"fmt"

	"github.com/firemq/firemq/internal/tlsnames"
)

// openSecurity prepares authentication. Its state outlives the brokers of a cluster node.
func (s *Server) openSecurity() error {
	if err := s.opt.checkSecurity(); err != nil {
		return err
	}
	if err := s.openClientCAs(); err != nil {
		return err
	}
	rules, err := tlsnames.ParseRules(s.opt.Kafka.PrincipalMappingRules)
	if err != nil {
		return fmt.Errorf("invalid --kafka-principal-mapping-rules: %w", err)
	}
	s.login.PrincipalRules = rules
	s.login.CertificateWithoutUser = s.opt.Kafka.CertificateWithoutUser
	s.login.CertificateUsers = s.opt.certificateUsers
	if err := s.openOAuth(); err != nil {
		return err
	}
	return s.openBackends()
}
