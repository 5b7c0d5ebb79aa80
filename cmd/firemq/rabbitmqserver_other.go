//go:build !unix

package main

import (
	"errors"
	"os/exec"
)

func startInNewSession(*exec.Cmd) error {
	return errors.New("this system does not support -detached; run the broker as a service")
}
