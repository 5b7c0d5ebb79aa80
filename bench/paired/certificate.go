//go:build linux

package main

import (
	"path/filepath"
	"time"

	"github.com/firemq/firemq/internal/testca"
)

const certificateFile, keyFile = "cert.pem", "key.pem"

// writeCertificate creates a self-signed certificate for 127.0.0.1 in dir.
func writeCertificate(dir string) error {
	id, err := testca.Generate(nil, "benchmark", testca.ValidFor(365*24*time.Hour))
	if err != nil {
		return err
	}
	return id.Write(filepath.Join(dir, certificateFile), filepath.Join(dir, keyFile))
}
