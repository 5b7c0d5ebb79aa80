//go:build linux

package main

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
)

var (
	turnsHeader = []string{"load", "broker", "round", "cpu_us", "kernel_us", "switches", "messages_s", "p50_ms", "p99_ms", "rss_mib",
		"confirm_p50_ms", "confirm_p99_ms"}
	growthHeader  = []string{"case", "broker", "size", "cpu_ms", "stall_ms", "floor_ms", "rss_mib"}
	backlogHeader = []string{"case", "broker", "backlog_mib", "messages_s", "mib_s", "p99_ms", "other_p99_ms",
		"read_per_byte", "written_per_byte", "anonymous_mib", "full_percent", "other_persistent_p99_ms"}
	mixedHeader = []string{"period", "broker", "end_s", "offered_s", "messages_s", "p99_ms", "waiting", "cores",
		"memory_mib", "disk_mib", "disk_mib_s", "catch_up_s", "round"}
)

// row is a line of a file of results.
type row struct {
	name, broker string
	number       int // the round, the size or the time
	values       []float64
}

const csvLabels = 3 // columns before the values

func writeSamples(file string, samples []sample) error {
	var rows []row
	for _, s := range samples {
		rows = append(rows, row{s.load, s.broker, s.round, s.values[:]})
	}
	return writeRows(file, turnsHeader, rows)
}

func readSamples(file string) (samples []sample, err error) {
	rows, err := readRows(file, turnsHeader)
	for _, r := range rows {
		samples = append(samples, sample{r.name, r.broker, r.number, [metrics]float64(r.values)})
	}
	return samples, err
}

// readOptionalSamples returns no samples if none have been published.
func readOptionalSamples(file string) (results, error) {
	samples, err := readSamples(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return samples, err
}

func writeGrowth(file string, samples growthResults) error {
	var rows []row
	for _, s := range samples {
		rows = append(rows, row{s.operation, s.broker, s.size, []float64{s.cpu, s.stall, s.floor, s.memory}})
	}
	return writeRows(file, growthHeader, rows)
}

func readGrowth(file string) (samples growthResults, err error) {
	rows, err := readRows(file, growthHeader)
	for _, r := range rows {
		c := cost{cpu: r.values[0], stall: r.values[1], floor: r.values[2], memory: r.values[3]}
		samples = append(samples, growthSample{r.name, r.broker, r.number, c})
	}
	return samples, err
}

func writeBacklogs(file string, samples backlogResults) error {
	var rows []row
	for _, s := range samples {
		rows = append(rows, row{s.name, s.broker, s.backlog, s.values[:]})
	}
	return writeRows(file, backlogHeader, rows)
}

// readBacklogs returns no samples if none have been published.
func readBacklogs(file string) (samples backlogResults, err error) {
	rows, err := readRows(file, backlogHeader)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, r := range rows {
		samples = append(samples, backlogSample{name: r.name, broker: r.broker, backlog: r.number, values: [figures]float64(r.values)})
	}
	return samples, err
}

func writeMixed(file string, samples mixedResults) error {
	var rows []row
	for _, s := range samples {
		rows = append(rows, row{s.name, s.broker, s.second, append(s.values[:], float64(s.round))})
	}
	return writeRows(file, mixedHeader, rows)
}

func readMixed(file string) (samples mixedResults, err error) {
	rows, err := readRows(file, mixedHeader)
	for _, r := range rows {
		round := int(r.values[gauges])
		samples = append(samples, mixedSample{r.name, r.broker, round, r.number, [gauges]float64(r.values)})
	}
	return samples, err
}

func writeRows(file string, header []string, rows []row) error {
	records := [][]string{header}
	for _, r := range rows {
		record := []string{r.name, r.broker, strconv.Itoa(r.number)}
		for _, v := range r.values {
			record = append(record, strconv.FormatFloat(v, 'g', 4, 64))
		}
		records = append(records, record)
	}
	var text bytes.Buffer
	if err := csv.NewWriter(&text).WriteAll(records); err != nil {
		return err
	}
	return os.WriteFile(file, text.Bytes(), 0o644)
}

// readRows accepts a file from before the last columns were added. Their values are 0.
func readRows(file string, header []string) (rows []row, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	records, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	if err == nil && len(records) > 0 {
		n := len(records[0])
		if n <= csvLabels || n > len(header) || !slices.Equal(records[0], header[:n]) {
			err = fmt.Errorf("the columns are %q, but must be %q", records[0], header)
		}
	}
	for i := 1; err == nil && i < len(records); i++ {
		r := row{name: records[i][0], broker: records[i][1], values: make([]float64, len(header)-csvLabels)}
		r.number, err = strconv.Atoi(records[i][2])
		for m := 0; err == nil && m < len(records[i])-csvLabels; m++ {
			r.values[m], err = strconv.ParseFloat(records[i][csvLabels+m], 64)
		}
		rows = append(rows, r)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return rows, nil
}
