package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// lookupGrace is how long a dial waits for DNS if it has an earlier address to try instead.
const lookupGrace = retryInterval

var errLookupPending = errors.New("DNS has not answered yet")

// addressBook resolves the host names of peers, so that a failover does not depend on DNS. A query runs in
// the background with the resolver's own timeouts, and only a successful one replaces the known addresses.
type addressBook struct {
	ctx     context.Context // ends the queries
	resolve func(ctx context.Context, network, host string) ([]netip.Addr, error)
	queries sync.WaitGroup

	mu      sync.Mutex
	hosts   map[string]*hostEntry
	slowest time.Duration // of the successful queries
}

// hostEntry is guarded by addressBook.mu.
type hostEntry struct {
	addrs  []netip.Addr  // the last answer; immutable
	caller netip.Addr    // from which the peer has last connected to this node
	query  chan struct{} // closed at the end of the current query; nil without one
	err    error         // of the last query
}

func newAddressBook(ctx context.Context) *addressBook {
	return &addressBook{ctx: ctx, resolve: net.DefaultResolver.LookupNetIP, hosts: map[string]*hostEntry{}}
}

// entry requires b.mu.
func (b *addressBook) entry(host string) *hostEntry {
	if b.hosts[host] == nil {
		b.hosts[host] = new(hostEntry)
	}
	return b.hosts[host]
}

// noteCaller records the source of an authenticated connection. It is the last resort, because a
// proxy or NAT makes it useless.
func (b *addressBook) noteCaller(address string, from netip.Addr) {
	host, _, _ := net.SplitHostPort(address)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.entry(host).caller = from
}

// refresh starts a query unless one runs. known reports whether the host has an address to try.
func (b *addressBook) refresh(host string) (done <-chan struct{}, known bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entry(host)
	if e.query == nil && b.ctx.Err() == nil {
		e.query = make(chan struct{})
		b.queries.Go(func() { b.query(host, e) })
	}
	return e.query, len(e.addrs) > 0 || e.caller.IsValid()
}

func (b *addressBook) query(host string, e *hostEntry) {
	began := time.Now()
	addrs, err := b.resolve(b.ctx, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		e.addrs = addrs
		b.slowest = max(b.slowest, time.Since(began))
	}
	close(e.query)
	e.query, e.err = nil, err
}

// await returns when a query for the host of an address has ended.
func (b *addressBook) await(address string) {
	host, _, _ := net.SplitHostPort(address)
	done, _ := b.refresh(host)
	select {
	case <-done:
	case <-b.ctx.Done():
	}
}

// lookup returns the addresses to try. With an error, they are the earlier ones, and can be none.
func (b *addressBook) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if literal, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{literal}, nil
	}
	done, known := b.refresh(host)
	patience := dialTimeout
	if known {
		patience = lookupGrace
	}
	pending := fmt.Errorf("lookup %s: %w", host, errLookupPending)
	select {
	case <-done:
		pending = nil
	case <-time.After(patience):
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entry(host)
	err := cmp.Or(e.err, pending)
	if err != nil && e.caller.IsValid() && !slices.Contains(e.addrs, e.caller) {
		return append(slices.Clip(e.addrs), e.caller), err
	}
	return e.addrs, err
}

// slowestAnswer estimates how long other nodes need to learn a new address.
func (b *addressBook) slowestAnswer() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.slowest
}

// wait returns when the queries have ended. b.ctx must have ended.
func (b *addressBook) wait() {
	b.mu.Lock() // refresh may have seen a live context
	clear(b.hosts)
	b.mu.Unlock()
	b.queries.Wait()
}

// addressesOf is addressBook.lookup for a node. A node whose link is up needs no query.
func (n *Node) addressesOf(ctx context.Context, name, host string) ([]netip.Addr, error) {
	var linked netip.Addr
	n.mu.Lock()
	if l := n.links[name]; l != nil && l.up != nil {
		linked = l.remote
	}
	n.mu.Unlock()
	if linked.IsValid() {
		return []netip.Addr{linked}, nil
	}
	return n.addresses.lookup(ctx, host)
}

// dialAny tries the addresses in order. They share dialTimeout, on which claimWindow depends.
func dialAny(ctx context.Context, addrs []netip.Addr, port string) (_ net.Conn, first error) {
	dialer := net.Dialer{Timeout: dialTimeout / time.Duration(min(len(addrs), 4))}
	for _, addr := range addrs {
		socket, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(addr.String(), port))
		if err == nil {
			return socket, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

func (c *peerConn) remoteIP() netip.Addr {
	addr, _ := c.RemoteAddr().(*net.TCPAddr)
	return addr.AddrPort().Addr().Unmap()
}
