package network

import (
	"cmp"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// FetchRate returns how many blocks of a size per second some threads together can fetch from the
// servers over plain TCP. Each thread has one request outstanding, and the servers answer from
// memory. So no file system can read faster.
func (n *Network) FetchRate(threads, size int, length time.Duration) (float64, error) {
	var servers sync.WaitGroup
	defer servers.Wait()
	clients := make([]net.Conn, threads)
	for i := range clients {
		client, server, err := n.connect(i % len(n.Servers))
		if err != nil {
			return 0, err
		}
		defer client.Close()
		clients[i] = client
		servers.Go(func() {
			defer server.Close()
			block := make([]byte, size)
			for err := error(nil); err == nil; {
				if _, err = server.Read(block[:1]); err == nil {
					_, err = server.Write(block)
				}
			}
		})
	}
	var fetched atomic.Int64
	var wg sync.WaitGroup
	errs := make([]error, threads)
	began := time.Now()
	for i, c := range clients {
		wg.Go(func() {
			block := make([]byte, size)
			for errs[i] == nil && time.Since(began) < length {
				if _, errs[i] = c.Write(block[:1]); errs[i] == nil {
					_, errs[i] = io.ReadFull(c, block)
				}
				fetched.Add(1)
			}
		})
	}
	wg.Wait()
	return float64(fetched.Load()) / time.Since(began).Seconds(), cmp.Or(errs...)
}

// connect returns both ends of a TCP connection to the server with an index.
func (n *Network) connect(index int) (client, server net.Conn, err error) {
	h := n.Servers[index]
	var ln net.Listener
	if err := h.Namespace.Inside(func() (err error) {
		ln, err = net.Listen("tcp", net.JoinHostPort(h.IP, "0"))
		return err
	}); err != nil {
		return nil, nil, err
	}
	defer ln.Close()
	if client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		return nil, nil, err
	}
	if server, err = ln.Accept(); err != nil {
		client.Close()
		return nil, nil, err
	}
	return client, server, nil
}
