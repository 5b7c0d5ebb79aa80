package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/firemq/firemq/cmd/firemq/internal/nodefiles"
)

// detachedVariable marks the background process of "rabbitmq-server -detached". That process
// reports its start by writing a byte to readyDescriptor.
const (
	detachedVariable = "_FIREMQ_DETACHED"
	readyDescriptor  = 3
)

// runRabbitMQServer runs the broker with the conventions of RabbitMQ's start script.
func runRabbitMQServer(t terminal, args []string) int {
	t.rabbitMQDir = nodefiles.Env(t.env).Sources().RabbitMQDir
	if slices.ContainsFunc(args, isDetachOption) {
		status, err := startDetached(t, slices.DeleteFunc(slices.Clone(args), isDetachOption))
		if err != nil {
			fmt.Fprintf(t.err, "firemq: cannot start a detached broker: %s\n", err)
			return exitFailure
		}
		return status
	}
	if _, detached := t.env(detachedVariable); detached {
		ready := os.NewFile(readyDescriptor, "ready")
		t.onReady = func() {
			ready.Write([]byte{1}) // the broker continues if the starting command was interrupted
			ready.Close()
		}
	}
	return run(context.Background(), t, args)
}

func isDetachOption(arg string) bool { return arg == "-detached" || arg == "--detached" }

// startDetached returns once the broker listens. If the broker exits before that, it copies the new
// log lines to standard error and returns the broker's exit status.
func startDetached(t terminal, args []string) (status int, err error) {
	paths, _ := nodefiles.Env(t.env).Locate() // the broker reports the error in its log
	log, err := openLog(paths.Log)
	if err != nil {
		return 0, fmt.Errorf("%w; set RABBITMQ_LOG_BASE to a writable directory", err)
	}
	defer log.Close()
	// A log that cannot seek, such as /dev/stdout, cannot be read back either.
	logStart, seekErr := log.Seek(0, io.SeekEnd)
	program, err := os.Executable()
	if err != nil {
		return 0, err
	}
	ready, childEnd, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer ready.Close()
	child := &exec.Cmd{
		Path: program, Args: append([]string{"rabbitmq-server"}, args...), Env: append(t.environ(), detachedVariable+"=1"),
		Stdout: log, Stderr: log, ExtraFiles: []*os.File{childEnd},
	}
	err = startInNewSession(child)
	childEnd.Close()
	if err != nil {
		return 0, err
	}
	n, _ := ready.Read(make([]byte, 1))
	if n == 1 {
		fmt.Fprintf(t.err, "FireMQ is running as process %d and logs to %s\n", child.Process.Pid, paths.Log)
		return exitOK, nil
	}
	child.Wait() // ProcessState has the result
	if seekErr == nil {
		copyLog(t.err, paths.Log, logStart)
	}
	fmt.Fprintf(t.err, "firemq: the detached broker did not start (%s); its log is %s\n", child.ProcessState, paths.Log)
	return max(child.ProcessState.ExitCode(), exitFailure), nil
}

func openLog(path string) (*os.File, error) {
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
}

// copyLog ignores errors, because the caller also names the file.
func copyLog(w io.Writer, path string, offset int64) {
	log, err := os.Open(path)
	if err != nil {
		return
	}
	defer log.Close()
	const limit = 64 << 10
	io.Copy(w, io.NewSectionReader(log, offset, limit))
}
