//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	resultsDir  = "bench/results"
	turnsFile   = "turns.csv"
	machineFile = "machine.txt"
)

// published are the runs behind BENCHMARKS.md. RabbitMQ gets plugins only in the second.
var published = []struct{ brokers, loads string }{
	{"firemq rabbitmq rabbitmq-quorum", "amqp"},
	{"firemq rabbitmq mosquitto", "amqp10 mqtt stomp streams shovel"},
	{"firemq-cluster rabbitmq-cluster", "window-1 window-1000 paced-200"},
}

func (s *settings) publish(ctx context.Context) (err error) {
	var all []sample
	for _, run := range published {
		s.brokers = strings.Fields(run.brokers)
		if s.loads, err = findLoads(strings.Fields(run.loads)); err != nil {
			return err
		}
		samples, err := s.compare(ctx)
		if err != nil {
			return err
		}
		all = append(all, samples...)
	}
	machine, err := s.describeMachine()
	if err != nil {
		return err
	}
	return errors.Join(
		os.MkdirAll(resultsDir, 0o755),
		writeSamples(filepath.Join(resultsDir, turnsFile), all),
		os.WriteFile(filepath.Join(resultsDir, machineFile), []byte(machine), 0o644),
		rewriteDocuments("."))
}

func (s *settings) describeMachine() (string, error) {
	flush, err := measureFlush()
	if err != nil {
		return "", err
	}
	output := func(command ...string) string {
		out, _ := exec.Command(command[0], command[1:]...).Output()
		return strings.TrimSpace(string(out))
	}
	_, model, _ := strings.Cut(readText("/proc/cpuinfo"), "model name")
	model, _, _ = strings.Cut(strings.TrimLeft(model, "\t :"), "\n")
	return fmt.Sprintf("Measured on %s at commit %s, in %d rounds of %v, with %d cores of an %s, Linux %s and %s.\n"+
		"On the %s file system, overwriting 4 KiB and calling fdatasync took a median of %s ms.\n",
		time.Now().Format(time.DateOnly), output("git", "rev-parse", "--short=7", "HEAD"), s.rounds, s.turn,
		runtime.NumCPU(), model, strings.Split(output("uname", "-r"), "-")[0], runtime.Version(),
		output("findmnt", "--noheadings", "--output", "FSTYPE", "--target", os.TempDir()), number(flush, 2)), nil
}

// measureFlush returns the median time of a small synchronous write, in ms.
func measureFlush() (float64, error) {
	f, err := os.CreateTemp("", "paired-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	var times []float64
	for block := make([]byte, 4096); err == nil && len(times) < 1000; {
		began := time.Now()
		if _, err = f.WriteAt(block, 0); err == nil {
			err = unix.Fdatasync(int(f.Fd()))
		}
		times = append(times, time.Since(began).Seconds()*1e3)
	}
	return median(times), err
}

var csvHeader = []string{"load", "broker", "round", "cpu_us", "kernel_us", "switches", "messages_s", "p50_ms", "p99_ms", "rss_mib"}

const csvLabels = 3 // columns before the metrics

func writeSamples(file string, samples []sample) error {
	records := [][]string{csvHeader}
	for _, s := range samples {
		record := []string{s.load, s.broker, strconv.Itoa(s.round)}
		for _, v := range s.values {
			record = append(record, strconv.FormatFloat(v, 'g', 4, 64))
		}
		records = append(records, record)
	}
	var text strings.Builder
	if err := csv.NewWriter(&text).WriteAll(records); err != nil {
		return err
	}
	return os.WriteFile(file, []byte(text.String()), 0o644)
}

func readSamples(file string) (samples []sample, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	reader := csv.NewReader(bytes.NewReader(text))
	reader.FieldsPerRecord = len(csvHeader)
	records, err := reader.ReadAll()
	for i := 1; err == nil && i < len(records); i++ {
		s := sample{load: records[i][0], broker: records[i][1]}
		s.round, err = strconv.Atoi(records[i][2])
		for m := 0; err == nil && m < len(s.values); m++ {
			s.values[m], err = strconv.ParseFloat(records[i][csvLabels+m], 64)
		}
		samples = append(samples, s)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return samples, nil
}
