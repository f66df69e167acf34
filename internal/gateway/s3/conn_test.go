package s3

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/test/harness"
)

// rawConn is a connection on which a test controls when each byte is sent.
type rawConn struct {
	*net.TCPConn
	w       *world
	replies *bufio.Reader
}

func (w *world) dial() *rawConn {
	c, err := new(net.Dialer).DialContext(w.ctx, "tcp", w.addr)
	w.must(err)
	w.t.Cleanup(func() { _ = c.Close() })
	w.must(c.SetDeadline(time.Now().Add(time.Minute)))
	return &rawConn{c.(*net.TCPConn), w, bufio.NewReader(c)}
}

// begin sends a request without its body.
func (c *rawConn) begin(method, key, body string, header ...string) {
	req, err := c.w.Client.NewRequest(c.w.ctx, s3test.Request{Method: method, Bucket: c.w.Name, Key: key, Header: s3test.Header(header...), Body: []byte(body)})
	c.w.must(err)
	var text bytes.Buffer
	c.w.must(req.Write(&text))
	c.send(text.String()[:text.Len()-len(body)])
}

func (c *rawConn) send(text string) {
	_, err := io.WriteString(c, text)
	c.w.must(err)
}

// expect reads the headers of a reply, and returns its body.
func (c *rawConn) expect(status int) io.Reader {
	c.w.t.Helper()
	resp, err := http.ReadResponse(c.replies, nil)
	c.w.must(err)
	if resp.StatusCode != status {
		c.w.t.Fatalf("got status %d, want %d", resp.StatusCode, status)
	}
	return resp.Body
}

func (w *world) revocation() {
	user := w.withBucket("")
	c := user.dial()
	c.begin(put, "k", "data", "Expect", "100-continue")
	c.expect(http.StatusContinue)
	_, err := w.admin.RevokeKey(w.ctx, user.Client.AccessKey, false)
	w.must(err)
	harness.Eventually(w.t, "the key is refused", func() bool {
		_, err := user.Get(w.ctx, "k")
		return errors.Is(err, s3err.InvalidAccessKeyID)
	})
	c.send("data")
	c.expect(http.StatusForbidden)
	w.fails(s3err.NoSuchKey, get, "k", "")
}

func (w *world) hangUp() {
	c := w.dial()
	c.begin(put, "k", "data", "Expect", "100-continue")
	c.expect(http.StatusContinue)
	// The server needs the catalog before it commits. Holding that up lets the FIN arrive first.
	catalog := w.server.catalog
	catalog.mu.Lock()
	expired := *catalog.current.Load()
	expired.began = expired.began.Add(-snapshotAgeMax)
	catalog.current.Store(&expired)
	c.send("data")
	err := c.CloseWrite()
	catalog.mu.Unlock()
	w.must(err)
	harness.Eventually(w.t, "the request has ended", func() bool { return w.meter.Services[meter.S3][meter.Write].Count().Requests == 1 })
	w.fails(s3err.NoSuchKey, get, "k", "")
}

func (w *world) emptyContinue() {
	c := w.dial()
	c.begin(put, "k", "", "Expect", "100-continue")
	c.expect(http.StatusContinue)
	c.expect(http.StatusOK)
}

func (w *world) changedDownload() {
	const size = 32 * mib // more than the socket buffers and the read-ahead hold
	w.ok(put, "k", string(make([]byte, size)))
	c := w.dial()
	w.must(c.SetReadBuffer(mib / 4))
	c.begin(get, "k", "")
	body := c.expect(http.StatusOK)
	f, err := w.volume.OpenFile(w.Name+"/k", os.O_WRONLY, 0)
	w.must(err)
	_, err = f.WriteAt([]byte("new"), size-3)
	w.must(errors.Join(err, f.Close()))
	if n, err := io.Copy(io.Discard, body); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		w.t.Errorf("the download ended after %d bytes with %v", n, err)
	}
}

func (w *world) sessionEnd() {
	c := w.dial()
	c.begin(put, "k", "data")
	c.send("data")
	c.expect(http.StatusOK)
	w.must(w.server.Check(w.ctx))
	w.must(w.store.Close(w.ctx))
	if _, err := c.replies.ReadByte(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		w.t.Errorf("the connection is still open: %v", err)
	}
	w.fails(s3err.ServiceUnavailable, get, "k", "")
}
