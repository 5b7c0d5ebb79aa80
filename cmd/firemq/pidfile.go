package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/firemq/firemq/cmd/firemq/internal/nodefiles"
	"github.com/firemq/firemq/server"
)

// pidFile is the path of the file that rabbitmq-server keeps its process ID in, or "" for none.
type pidFile string

// createPIDFile writes the file before recovery, so that "rabbitmqctl wait" notices a failed start.
func createPIDFile(t terminal, log *server.Log) (pidFile, error) {
	if t.rabbitMQDir == "" {
		return "", nil
	}
	paths, err := nodefiles.Env(t.env).Locate()
	if err != nil {
		log.Warn("the PID file may not be where RabbitMQ writes it", "file", paths.PID, "error", oneLine(err))
	}
	_, inImage := t.env("FIREMQ_RABBITMQ_HOME")
	_, err = os.Stat(filepath.Dir(paths.PID))
	if err != nil && !paths.PIDIsNamed && !inImage {
		return "", nil // this machine does not have RabbitMQ's directories
	}
	file := pidFile(paths.PID)
	other, err := nodefiles.ReadPID(paths.PID)
	if err == nil && other != os.Getpid() && nodefiles.IsRunning(other) {
		return file, nil // it may be a running broker's file; see claim
	}
	err = file.write()
	switch {
	case err == nil:
		return file, nil
	case paths.PIDIsNamed:
		return "", fmt.Errorf("cannot write the PID file: %w; set RABBITMQ_PID_FILE to a writable path", err)
	}
	log.Warn("cannot write the PID file; set RABBITMQ_PID_FILE if a script needs it", "error", err)
	return "", nil
}

func (f pidFile) write() error {
	err := os.MkdirAll(filepath.Dir(string(f)), 0o755)
	if err != nil {
		return err
	}
	// An earlier broker may have run as another user. If the file remains, the write reports that.
	info, err := os.Lstat(string(f))
	if err == nil && info.Mode().IsRegular() {
		os.Remove(string(f))
	}
	return os.WriteFile(string(f), []byte(strconv.Itoa(os.Getpid())), 0o644)
}

func (f pidFile) isOwn() bool {
	pid, err := nodefiles.ReadPID(string(f))
	return err == nil && pid == os.Getpid()
}

// claim replaces another process's ID. It is safe once this broker holds its data directory and ports.
func (f pidFile) claim(log *server.Log) {
	if f == "" || f.isOwn() {
		return
	}
	err := f.write()
	if err != nil {
		log.Warn("cannot write the PID file; set RABBITMQ_PID_FILE to a writable path", "error", err)
	}
}

func (f pidFile) remove() {
	if f.isOwn() {
		os.Remove(string(f)) // a stale file does not prevent the next start
	}
}
