//go:build linux

package main

import (
	"fmt"
	"testing"
)

func TestOnlyAnotherMachineIsRepeated(t *testing.T) {
	run := func(cores int, flush string) string {
		return fmt.Sprintf("Measured at commit abc, with %d cores of an X, Linux 7.3.0 and go1.26.8.\n"+
			"On the ext4 file system, overwriting 4 KiB and calling fdatasync took a median of %s ms.\nTable\n", cores, flush)
	}
	sections := map[string]string{"amqp": run(2, "0.11"), "mqtt": run(2, "0.25"), "kafka": run(16, "3.0")}
	stateMachineOnce(sections)
	for name, want := range map[string]string{
		"amqp":  "Measured at commit abc.\nTable\n",
		"mqtt":  "Measured at commit abc.\nTable\n",
		"kafka": run(16, "3.0"),
		"machine": "A \"Measured on\" line that names no machine stands for 2 cores of an X, Linux 7.3.0 and go1.26.8.\n" +
			"On the ext4 file system, overwriting 4 KiB and calling fdatasync took a median of 0.11 to 0.25 ms.\n",
	} {
		if sections[name] != want {
			t.Errorf("%s: got %q, want %q", name, sections[name], want)
		}
	}
}
