// Floor estimates the least CPU time that a broker can spend per message. It is a single-threaded
// relay that speaks just enough AMQP for firemq bench. It reads publishes, writes and syncs the
// persistent ones, confirms them and forwards them to the consumers in turn. It has no queues,
// routing, checksums or prefetch limit, and it discards acks.
//
//	floor PORT FILE
package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"unsafe"

	"github.com/firemq/firemq/frames/amqp"
)

const (
	frameMax = 128 << 10
	fileSize = 32 << 20
	channel  = 1
)

type client struct {
	fd                              int
	in, out                         []byte
	greeted, persistent             bool
	published, confirmed, delivered uint64
	parsed, content, missing        int // offsets in `in`, and body bytes still to come
}

type relay struct {
	consumers, dirty []*client
	turn             int
	records          []byte // to be synced before anything is sent
}

func fatal(reason ...any) {
	fmt.Fprintln(os.Stderr, reason...)
	os.Exit(1)
}

func must[T any](v T, err error) T {
	if err != nil {
		fatal(err)
	}
	return v
}

// call bypasses the Go scheduler, whose bookkeeping is not part of the floor. It returns -1 on error.
func call[T any](trap uintptr, fd int, buf []T, arg int) int {
	for {
		n, _, errno := syscall.RawSyscall6(trap, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(buf))), uintptr(len(buf)), uintptr(arg), 0, 0)
		if errno != syscall.EINTR {
			return int(n)
		}
	}
}

func main() {
	if len(os.Args) != 3 {
		fatal("usage: floor PORT FILE")
	}
	file := must(syscall.Open(os.Args[2], syscall.O_CREAT|syscall.O_WRONLY, 0o600))
	for zeros, n := make([]byte, 64<<10), 0; n < fileSize; {
		n += must(syscall.Write(file, zeros))
	}
	must(0, syscall.Fsync(file))
	listener, poller := must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)), must(syscall.EpollCreate1(0))
	must(0, syscall.SetsockoptInt(listener, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1))
	must(0, syscall.SetsockoptInt(listener, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	must(0, syscall.Bind(listener, &syscall.SockaddrInet4{Port: must(strconv.Atoi(os.Args[1])), Addr: [4]byte{127, 0, 0, 1}}))
	must(0, syscall.Listen(listener, syscall.SOMAXCONN))
	watch := func(fd int) {
		must(0, syscall.EpollCtl(poller, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(fd)}))
	}
	watch(listener)

	var r relay
	clients, events, offset := map[int]*client{}, make([]syscall.EpollEvent, 256), 0
	for {
		for _, event := range events[:call(syscall.SYS_EPOLL_PWAIT, poller, events, -1)] {
			if c := clients[int(event.Fd)]; c != nil {
				r.read(c)
				continue
			}
			fd, _, err := syscall.Accept(listener)
			watch(must(fd, err))
			clients[fd] = &client{fd: fd}
		}
		if n := len(r.records); n > 0 {
			if offset+n > fileSize {
				offset = 0
			}
			if call(syscall.SYS_PWRITE64, file, r.records, offset) != n || call[byte](syscall.SYS_FDATASYNC, file, nil, 0) != 0 {
				fatal("cannot write", os.Args[2])
			}
			offset, r.records = offset+n, r.records[:0]
		}
		for _, c := range r.dirty {
			for sent, n := 0, 0; sent < len(c.out) && n >= 0; sent += n {
				n = call(syscall.SYS_WRITE, c.fd, c.out[sent:], 0)
			}
			c.out = c.out[:0]
		}
		r.dirty = r.dirty[:0]
	}
}

// output returns the client's output buffer and schedules it for writing.
func (r *relay) output(c *client) []byte {
	if len(c.out) == 0 {
		r.dirty = append(r.dirty, c)
	}
	return c.out
}

func (r *relay) read(c *client) {
	c.in = slices.Grow(c.in, 1<<20)
	n := call(syscall.SYS_READ, c.fd, c.in[len(c.in):cap(c.in)], 0)
	if n <= 0 {
		syscall.Close(c.fd)
		return
	}
	c.in = c.in[:len(c.in)+n]
	if !c.greeted {
		c.greeted, c.parsed = true, n
		c.out = (&amqp.ConnectionStart{}).AppendFrame(r.output(c), 0)
	}
	for {
		f, n, err := amqp.Next(c.in[c.parsed:], frameMax)
		if must(n, err) == 0 {
			break
		}
		c.parsed += n
		r.frame(c, f)
	}
	if c.missing == 0 {
		c.content = c.parsed
	}
	c.in, c.parsed, c.content = c.in[:copy(c.in, c.in[c.content:])], c.parsed-c.content, 0
	if c.confirmed < c.published {
		c.confirmed = c.published
		c.out = (&amqp.BasicAck{DeliveryTag: c.confirmed, Multiple: true}).AppendFrame(r.output(c), channel)
	}
}

var consumerTag = []byte("0")

var responses = map[amqp.MethodID]amqp.Method{
	amqp.IDConnectionStartOk: &amqp.ConnectionTune{FrameMax: frameMax},
	amqp.IDConnectionOpen:    &amqp.ConnectionOpenOk{},
	amqp.IDConnectionClose:   &amqp.ConnectionCloseOk{},
	amqp.IDChannelOpen:       &amqp.ChannelOpenOk{},
	amqp.IDQueueDeclare:      &amqp.QueueDeclareOk{},
	amqp.IDQueueDelete:       &amqp.QueueDeleteOk{},
	amqp.IDConfirmSelect:     &amqp.ConfirmSelectOk{},
	amqp.IDBasicQos:          &amqp.BasicQosOk{},
	amqp.IDBasicCancel:       &amqp.BasicCancelOk{ConsumerTag: consumerTag},
}

func (r *relay) frame(c *client, f amqp.Frame) {
	switch f.Type {
	case amqp.FrameMethod:
		id, _, _ := amqp.CutMethod(f.Payload)
		if id == amqp.IDBasicPublish || id == amqp.IDBasicAck {
			return
		}
		if id == amqp.IDBasicQos { // unlike basic.consume, it is answered before the load starts
			r.consumers = append(r.consumers, c)
		}
		if response := responses[id]; response != nil {
			c.out = response.AppendFrame(r.output(c), f.Channel)
		}
	case amqp.FrameHeader:
		header, _ := amqp.CutContentHeader(f.Payload)
		mode, _ := amqp.PlainProps(header.Props)
		c.content, c.missing, c.persistent = c.parsed-len(f.Payload)-amqp.FrameOverhead, int(header.BodySize), mode == 2
	case amqp.FrameBody:
		if c.missing -= len(f.Payload); c.missing > 0 {
			return
		}
		content := c.in[c.content:c.parsed]
		if c.published++; c.persistent {
			r.records = append(r.records, content...)
		}
		r.turn++
		to := r.consumers[r.turn%len(r.consumers)]
		to.delivered++
		deliver := amqp.BasicDeliver{ConsumerTag: consumerTag, DeliveryTag: to.delivered}
		to.out = append(deliver.AppendFrame(r.output(to), channel), content...)
	}
}
