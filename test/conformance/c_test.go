package conformance

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// The transports belong to the Rust SDK, so each binding runs the suite over only one of them.
func TestInteropC(t *testing.T) {
	t.Parallel()
	suite(t, `exec "`+brokertest.Need(t, ".cache", "c", "bin", "driver")+`"`, "fires", "--cluster")
}

func TestInteropCFailover(t *testing.T) {
	t.Parallel()
	checkHostListFailover(t, brokertest.Need(t, ".cache", "c", "bin", "driver"))
}

func TestInteropCUnderValgrind(t *testing.T) {
	t.Parallel()
	program := brokertest.Need(t, ".cache", "c", "bin", "test")
	// Resolving a name would leave glibc's resolver state behind as a leak.
	url := strings.Replace(brokertest.Start(t, brokertest.Options{}).FireURL, "localhost", "127.0.0.1", 1)
	// The library thread lives until exit, so its memory is "possibly lost".
	mustSucceed(t, bindingCommand(t, []string{"FIREMQ_URL=" + url}, "valgrind", "--quiet",
		"--error-exitcode=1", "--fair-sched=try", "--leak-check=full", "--show-leak-kinds=definite,indirect",
		"--errors-for-leak-kinds=definite,indirect", program))
}

func TestInteropCReadme(t *testing.T) {
	t.Parallel()
	out := runBindingReadme(t, "c", map[string]string{"c": "hello.c", "cmake": "CMakeLists.txt"})
	if !strings.HasPrefix(out, "hello\n") || !strings.HasSuffix(out, "\nhello\n") {
		t.Errorf("the pkg-config and CMake builds must each print hello:\n%s", out)
	}
}

// bindingCommand is killed when the test ends, or after suiteLimit.
func bindingCommand(t testing.TB, env []string, command ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), suiteLimit)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = brokertest.Root()
	cmd.Env = append(os.Environ(), env...)
	cmd.WaitDelay = time.Second
	return cmd
}

func mustSucceed(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// startForLines starts cmd and returns its output. The caller must call stop.
func startForLines(t testing.TB, cmd *exec.Cmd) (lines *bufio.Scanner, stop func()) {
	t.Helper()
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return bufio.NewScanner(out), func() {
		cmd.Process.Kill()
		cmd.Wait()
	}
}

// copyBindings copies the C and Ruby SDKs to a new home directory outside the checkout.
// FIREMQ_BUILD_DIR saves a release build of the library.
func copyBindings(t *testing.T) (dir string, env []string) {
	t.Helper()
	brokertest.Need(t, ".cache", "c", ".installed")
	dir = t.TempDir()
	for _, name := range []string{"c", "ruby"} {
		source := os.DirFS(filepath.Join(brokertest.Root(), "sdk", name))
		if err := os.CopyFS(filepath.Join(dir, "sdk", name), source); err != nil {
			t.Fatal(err)
		}
	}
	built := filepath.Join(brokertest.Root(), ".cache", "c", "lib")
	return dir, []string{"HOME=" + dir, "XDG_DATA_HOME=" + dir, "FIREMQ_BUILD_DIR=" + built}
}

// runBindingReadme runs the sh blocks of an SDK's README, and returns their output. files maps the
// languages of other blocks to their file names.
func runBindingReadme(t *testing.T, sdk string, files map[string]string) string {
	t.Helper()
	dir, env := copyBindings(t)
	readme, err := os.ReadFile(filepath.Join(dir, "sdk", sdk, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	var script string
	for _, block := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(string(readme), -1) {
		if block[1] == "sh" {
			script += block[2]
		} else if err := os.WriteFile(filepath.Join(dir, files[block[1]]), []byte(block[2]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	env = append(env, "FIREMQ_URL="+brokertest.Start(t, brokertest.Options{}).FireURL)
	cmd := bindingCommand(t, env, "sh", "-ec", script)
	cmd.Dir = dir
	return mustSucceed(t, cmd)
}

// startDriver returns a function that sends a command, which must succeed.
func startDriver(t *testing.T, driver ...string) (send func(fields string) (body string), stop func()) {
	cmd := bindingCommand(t, nil, driver...)
	commands, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	replies, kill := startForLines(t, cmd)
	stop = func() { // a killed driver would leave its browser's files behind
		commands.Close()
		for replies.Scan() {
		}
		kill()
	}
	replies.Buffer(nil, 1<<20)
	return func(fields string) (body string) {
		t.Helper()
		fmt.Fprintf(commands, `{"id":1,%s}`+"\n", fields)
		var reply struct {
			OK     bool
			Result struct{ Message struct{ Body string } }
		}
		if !replies.Scan() || json.Unmarshal(replies.Bytes(), &reply) != nil || !reply.OK {
			t.Fatalf("%s: got %q", fields, replies.Text())
		}
		return reply.Result.Message.Body
	}, stop
}

// checkHostListFailover kills the first of two hosts. The second has none of the first one's
// state, so a delivery proves that the client moved its queue and its subscription.
func checkHostListFailover(t *testing.T, driver ...string) {
	first := brokertest.Start(t, brokertest.Options{})
	second := brokertest.Start(t, brokertest.Options{})
	send, stop := startDriver(t, driver...)
	defer stop()
	hosts := brokertest.Address(t, first.FireURL) + "," + brokertest.Address(t, second.FireURL)
	send(`"op":"connect","reconnect":true,"url":"fire://` + hosts + `"`)
	send(`"op":"declare_queue","name":"q","durable":true,"exclusive":false,"auto_delete":false,"passive":false,"args":{}`)
	send(`"op":"subscribe","sub":"s","queue":"q","prefetch":1,"no_ack":false,"exclusive":false,"tag":"","args":{}`)
	first.Kill()
	send(`"op":"publish","exchange":"","key":"q","body":"moved","persistent":true,"mandatory":true,"properties":{},"headers":{}`)
	if body := send(`"op":"next","sub":"s","timeout_ms":60000`); body != "moved" {
		t.Errorf("received %q after the failover, want moved", body)
	}
}
