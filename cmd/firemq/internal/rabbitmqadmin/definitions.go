package rabbitmqadmin

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/firemq/firemq/mgmt/api"
)

// definitionsTarget returns the file, which is "-" for a standard stream, and the API's path.
func (s *session) definitionsTarget() (file, path string, err error) {
	if len(s.words) != 1 {
		return "", "", usagef("%s needs exactly one file name", s.verb)
	}
	file, path = cmp.Or(s.fields["file"], s.words[0]), api.Path("definitions")
	if s.words[0] == "definitions" && s.groupFirst {
		// In version 2, these commands cover all vhosts.
		return cmp.Or(s.fields["file"], "-"), path, nil
	}
	if vhost := s.settings["vhost"]; vhost != "" {
		path = api.Path("definitions", vhost)
	}
	return file, path, nil
}

func (s *session) exportDefinitions() error {
	file, path, err := s.definitionsTarget()
	if err != nil {
		return err
	}
	definitions, err := s.request("GET", path, nil)
	if err != nil {
		return err
	}
	if file == "-" {
		return s.print(string(definitions))
	}
	err = os.WriteFile(file, definitions, 0o600) // it holds password hashes
	if err != nil {
		return fmt.Errorf("cannot write the definitions: %w", err)
	}
	return s.report(fmt.Sprintf(`Exported definitions for %s to "%s"`, cmp.Or(s.settings["host"], "localhost"), file))
}

func (s *session) importDefinitions() error {
	file, path, err := s.definitionsTarget()
	if err != nil {
		return err
	}
	var definitions []byte
	if file == "-" {
		definitions, err = io.ReadAll(s.In)
	} else {
		definitions, err = os.ReadFile(file)
	}
	if err != nil {
		return fmt.Errorf("cannot read the definitions: %w", err)
	}
	_, err = s.request("POST", path, definitions)
	if err != nil {
		return err
	}
	return s.report(fmt.Sprintf(`Uploaded definitions from "%s" to %s.`, file, cmp.Or(s.settings["host"], "localhost")))
}
