package s3

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

const (
	// keepAliveInterval is how often a slow copy sends a space, so that the client keeps waiting.
	keepAliveInterval = 10 * time.Second
	// After an error the server discards the rest of the body within these limits. Many clients read
	// the reply only after they have sent the body.
	drainTimeout  = 5 * time.Second
	drainBytesMax = 64 << 20
)

// set sets a header of the reply, and keeps the case of its name.
func (r *request) set(name, value string) { r.out.Header()[name] = []string{value} }

// setIf is set for a value that may be empty.
func (r *request) setIf(name, value string) {
	if value != "" {
		r.set(name, value)
	}
}

func (r *request) sendStatus(status int) error {
	r.status = status
	r.out.WriteHeader(status)
	return nil
}

// send sends a complete reply.
func (r *request) send(status int, contentType string, body []byte) error {
	r.status = status
	if r.started {
		body = body[len(xmlDeclaration):]
	} else {
		r.set("Content-Type", contentType)
		r.set("Content-Length", strconv.Itoa(len(body)))
		r.out.WriteHeader(status)
	}
	_, _ = r.out.Write(body) // net/http closes a connection that has failed
	return nil
}

func (r *request) sendXML(x *xmlWriter) error { return r.send(http.StatusOK, xmlType, x.finish()) }

func (r *request) flush() { _ = http.NewResponseController(r.out).Flush() } // as in send

// sendError sends the reply to a failed request. After keepAlive has sent the status 200, the error
// is only in the body, as it is in Amazon S3.
func (r *request) sendError(cause error) {
	if errors.Is(cause, errHungUp) {
		r.conn.reset()
		return
	}
	e := r.explain(cause)
	if e.Code.Status >= http.StatusInternalServerError && e.Code != s3err.NotImplemented && r.in.Context().Err() == nil {
		r.failed = true
		r.server.log.Warn("an S3 request failed", "method", r.in.Method, "bucket", r.bucketName, "key", r.key, "request", r.id, "err", cause)
	}
	x := newPlainXML("Error")
	x.text("Code", e.Code.Name)
	x.text("Message", e.Message)
	for _, d := range e.Details {
		x.text(d.Name, d.Value)
	}
	x.text("RequestId", r.id)
	if !r.body.ended {
		r.set("Connection", "close")
	}
	_ = r.send(e.Code.Status, xmlType, x.finish()) // it never fails
	if !r.body.ended {
		r.flush()
		r.conn.expectData(drainTimeout)
		_, _ = io.CopyN(io.Discard, r.in.Body, drainBytesMax) // the connection is closed either way
	}
}

// keepAlive runs work, which must not touch the reply. If that takes long, keepAlive begins an XML
// reply with the status 200 and sends spaces. Headers that are set afterwards are lost.
func (r *request) keepAlive(work func() error) error {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		ticker := time.NewTicker(keepAliveInterval)
		defer ticker.Stop()
		for {
			select {
			case <-stop:
				return
			case <-ticker.C:
			}
			filler := " "
			if !r.started {
				r.set("Content-Type", xmlType)
				r.started, filler = true, xmlDeclaration
			}
			_, _ = io.WriteString(r.out, filler) // as in send
			r.flush()
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	return work()
}

// location returns the URL of the object.
func (r *request) location() string {
	u := url.URL{Scheme: "http", Host: r.in.Host, Path: "/" + r.key}
	if r.origin.secure {
		u.Scheme = "https"
	}
	if r.hostBucket == "" {
		u.Path = "/" + r.bucketName + u.Path
	}
	return u.String()
}

func httpTime(nanoseconds int64) string {
	return time.Unix(0, nanoseconds).UTC().Format(http.TimeFormat)
}

func quoted(etag string) string { return `"` + etag + `"` }
