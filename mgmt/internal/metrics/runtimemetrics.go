package metrics

import (
	"bytes"
	"strings"

	"github.com/VictoriaMetrics/metrics"
)

// runtimeHelp has the families of the Go runtime and of the process, with their help. A system has some of them.
var runtimeHelp = map[string]string{
	"go_cgo_calls_count":                  "Calls from Go to C",
	"go_cpu_count":                        "CPUs available to the process",
	"go_gc_cpu_seconds_total":             "Estimated CPU time spent on garbage collection",
	"go_gc_duration_seconds":              "Pause durations of recent garbage collections",
	"go_gc_forced_count":                  "Garbage collections forced by the program",
	"go_gc_mark_assist_cpu_seconds_total": "Estimated CPU time that goroutines spent assisting garbage collection",
	"go_gc_pauses_seconds":                "Duration of garbage collection pauses",
	"go_gomaxprocs":                       "Maximum number of threads that run Go code concurrently (GOMAXPROCS)",
	"go_goroutines":                       "Number of goroutines",
	"go_info":                             "Go version",
	"go_info_ext":                         "Go compiler and platform",
	"go_memlimit_bytes":                   "Memory limit of the Go runtime (GOMEMLIMIT)",
	"go_memstats_alloc_bytes":             "Size of allocated heap objects",
	"go_memstats_alloc_bytes_total":       "Cumulative size of heap allocations",
	"go_memstats_buck_hash_sys_bytes":     "Memory used by profiling tables",
	"go_memstats_frees_total":             "Heap objects freed",
	"go_memstats_gc_cpu_fraction":         "Fraction of CPU time spent on garbage collection since startup",
	"go_memstats_gc_sys_bytes":            "Memory used by garbage collector metadata",
	"go_memstats_heap_alloc_bytes":        "Size of allocated heap objects",
	"go_memstats_heap_idle_bytes":         "Heap memory in idle spans",
	"go_memstats_heap_inuse_bytes":        "Heap memory in spans that hold objects",
	"go_memstats_heap_objects":            "Number of allocated heap objects",
	"go_memstats_heap_released_bytes":     "Heap memory returned to the operating system",
	"go_memstats_heap_sys_bytes":          "Heap memory obtained from the operating system",
	"go_memstats_last_gc_time_seconds":    "End of the last garbage collection, in Unix time",
	"go_memstats_lookups_total":           "Pointer lookups by the runtime, always 0",
	"go_memstats_mallocs_total":           "Heap objects allocated",
	"go_memstats_mcache_inuse_bytes":      "Memory used by allocator caches",
	"go_memstats_mcache_sys_bytes":        "Memory obtained from the operating system for allocator caches",
	"go_memstats_mspan_inuse_bytes":       "Memory used by span metadata",
	"go_memstats_mspan_sys_bytes":         "Memory obtained from the operating system for span metadata",
	"go_memstats_next_gc_bytes":           "Target heap size of the next garbage collection",
	"go_memstats_other_sys_bytes":         "Memory used by other runtime allocations",
	"go_memstats_stack_inuse_bytes":       "Memory used by goroutine stacks",
	"go_memstats_stack_sys_bytes":         "Memory obtained from the operating system for stacks",
	"go_memstats_sys_bytes":               "Memory that the Go runtime obtained from the operating system",
	"go_mutex_wait_seconds_total":         "Time that goroutines spent waiting for locks",
	"go_scavenge_cpu_seconds_total":       "Estimated CPU time spent returning memory to the operating system",
	"go_sched_latencies_seconds":          "Time that runnable goroutines waited to be scheduled",
	"go_threads":                          "Operating system threads created",

	"process_cgroup_cpu_throttled_seconds_total":    "Time that the process was throttled by its cgroup's CPU limit",
	"process_cpu_seconds_system_total":              "System CPU time",
	"process_cpu_seconds_total":                     "User and system CPU time",
	"process_cpu_seconds_user_total":                "User CPU time",
	"process_io_read_bytes_total":                   "Bytes read by system calls, including from sockets and the page cache",
	"process_io_read_syscalls_total":                "Read system calls",
	"process_io_storage_read_bytes_total":           "Bytes read from storage",
	"process_io_storage_written_bytes_total":        "Bytes written to storage",
	"process_io_write_syscalls_total":               "Write system calls",
	"process_io_written_bytes_total":                "Bytes written by system calls, including to sockets and the page cache",
	"process_major_pagefaults_total":                "Major page faults",
	"process_max_fds":                               "Maximum number of open file descriptors",
	"process_minor_pagefaults_total":                "Minor page faults",
	"process_num_threads":                           "Number of threads",
	"process_open_fds":                              "Open file descriptors",
	"process_pagefaults_total":                      "Page faults",
	"process_pressure_cpu_stalled_seconds_total":    "Time during which all tasks in the cgroup waited for CPU",
	"process_pressure_cpu_waiting_seconds_total":    "Time during which at least one task in the cgroup waited for CPU",
	"process_pressure_io_stalled_seconds_total":     "Time during which all tasks in the cgroup waited for I/O",
	"process_pressure_io_waiting_seconds_total":     "Time during which at least one task in the cgroup waited for I/O",
	"process_pressure_memory_stalled_seconds_total": "Time during which all tasks in the cgroup waited for memory",
	"process_pressure_memory_waiting_seconds_total": "Time during which at least one task in the cgroup waited for memory",
	"process_resident_memory_anon_bytes":            "Anonymous resident memory",
	"process_resident_memory_bytes":                 "Resident memory",
	"process_resident_memory_file_bytes":            "File-backed resident memory",
	"process_resident_memory_peak_bytes":            "Peak resident memory",
	"process_resident_memory_shared_bytes":          "Shared resident memory",
	"process_start_time_seconds":                    "Start time of the process, in Unix time",
	"process_virtual_memory_bytes":                  "Virtual memory size",
	"process_virtual_memory_max_bytes":              "Maximum virtual memory size",
	"process_virtual_memory_peak_bytes":             "Peak virtual memory size",
}

// runtimeKind is the type of a family of the runtime or the process, by its name.
func runtimeKind(name string) string {
	switch {
	case name == "go_gc_duration_seconds":
		return "summary"
	case name == "go_gc_pauses_seconds", name == "go_sched_latencies_seconds":
		return "histogram"
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case strings.HasSuffix(name, "_count"): // as a part of a histogram, which linters then miss
		return "untyped"
	}
	return "gauge"
}

// writeRuntime writes what the Go runtime and the process say of themselves.
func (e *exposition) writeRuntime() {
	var b bytes.Buffer
	metrics.WriteProcessMetrics(&b)
	last := ""
	for line := range bytes.Lines(b.Bytes()) {
		name := string(line[:max(0, bytes.IndexAny(line, "{ "))])
		if _, known := runtimeHelp[name]; !known {
			for _, part := range [...]string{"_bucket", "_sum", "_count"} {
				name = strings.TrimSuffix(name, part)
			}
		}
		if name != last {
			e.family(name, runtimeKind(name), runtimeHelp[name])
			last = name
		}
		e.buf = append(e.buf, line...)
	}
}
