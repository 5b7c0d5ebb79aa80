// Wrapper replaces itself with a broker binary, and counts its starts. A script cannot do that,
// because it loses the name under which it was run, such as rabbitmq-server.
//
// The file beside it with the suffix ".conf" has the binary's path, and then one variable per line.
// The file with the suffix ".starts" grows by one byte at each start.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

func main() {
	err := execBroker()
	fmt.Fprintln(os.Stderr, "cannot run the wrapped binary:", err)
	os.Exit(1)
}

// execBroker returns only after an error.
func execBroker() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	conf, err := os.ReadFile(self + ".conf")
	if err != nil {
		return err
	}
	starts, err := os.OpenFile(self+".starts", os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = starts.WriteString("\n")
	if err := errors.Join(err, starts.Close()); err != nil {
		return err
	}
	lines := strings.Split(string(conf), "\n")
	return syscall.Exec(lines[0], os.Args, append(os.Environ(), lines[1:]...))
}
