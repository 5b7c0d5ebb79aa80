package testpty

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/must"
)

// end marks the end of the output. Closing the terminal would not do, because a child process can keep it open.
const end = "\x00"

// Capture calls write with a terminal, and returns its output with the line ends of a file.
func Capture(t testing.TB, write func(terminal *os.File)) string {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("there are no pseudo-terminals: %v", err)
	}
	defer master.Close()
	must.Succeed(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number := must.Get(unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN))(t)
	slave := must.Get(os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0))(t)
	defer slave.Close()

	// The terminal's buffer is small, so a writer would block without a concurrent reader.
	output := make(chan string, 1)
	go func() {
		text, _ := bufio.NewReader(master).ReadString(end[0])
		output <- text
	}()
	write(slave)
	must.Get(slave.WriteString(end))(t)
	return strings.ReplaceAll(strings.TrimSuffix(<-output, end), "\r\n", "\n")
}
