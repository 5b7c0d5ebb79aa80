package rabbitmqctl

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/nodefiles"
)

// logFile finds the log of a detached broker. It works without a broker, to explain a failed start.
func (c *call) logFile() (string, error) {
	paths, err := nodefiles.Env(c.t.Env).Locate()
	if err != nil {
		return "", err
	}
	const advice = "FireMQ writes a log file only with 'rabbitmq-server -detached'. " +
		"Otherwise it logs to standard error: use docker logs, kubectl logs or journalctl."
	info, err := os.Stat(paths.Log)
	if err != nil {
		return "", fmt.Errorf("cannot read the log: %w. %s", err, advice)
	}
	_, n, err := c.node()
	const clockSlack = time.Second
	uptime := time.Duration(n.number("uptime")) * time.Millisecond
	if err == nil && time.Since(info.ModTime()) > uptime+clockSlack {
		return "", fmt.Errorf("the running broker has not written to %s. %s", paths.Log, advice)
	}
	return paths.Log, nil
}

func logLocation(c *call) error {
	path, err := c.logFile()
	if err != nil {
		return err
	}
	return c.result(path, fields{"result": "ok", "paths": []string{path}})
}

func logTail(c *call) error {
	count, err := strconv.Atoi(cmp.Or(c.options["number"], "50"))
	if err != nil || count < 1 {
		return c.badArguments("--number needs a positive number of lines")
	}
	path, err := c.logFile()
	if err != nil {
		return err
	}
	lines, err := lastLines(path, count)
	if err != nil {
		return fmt.Errorf("cannot read the log: %w", err)
	}
	c.announce("Last %d log lines of %s ...", count, path)
	return c.result(strings.Join(lines, "\n"), fields{"result": "ok", "lines": lines})
}

// lastLines reads a growing window at the end of the file, because a log can be large.
func lastLines(path string, count int) ([]string, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	for window := int64(16 << 10); ; window *= 4 {
		text, err := io.ReadAll(io.NewSectionReader(file, max(size-window, 0), min(window, size)))
		if err != nil {
			return nil, err
		}
		lines := strings.Split(string(bytes.TrimSuffix(text, []byte("\n"))), "\n")
		if len(lines) > count || window >= size {
			return lines[max(len(lines)-count, 0):], nil
		}
	}
}
